package jetstream

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	js "github.com/nats-io/nats.go/jetstream"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/jetstream/internal/header"
)

// The states of a message in the stream of a group. A message changes its state in two
// steps: storeRecord adds a record, and purge removes the older ones. A crash between the
// steps loses nothing, and repeating them adds nothing.
const (
	dead        = "dead"
	redelivered = "redelivered"
)

// storeRecord stores d with the given state. It returns errUnexpected unless previous is the
// sequence of the latest record with this offset, or 0 if there is none.
func (g *storedGroup) storeRecord(ctx context.Context, state string, d pubsub.DeadLetter, previous uint64) error {
	b, offset := g.broker, fmt.Sprint(d.Offset)
	m := newMsg(g.subject(state, offset), header.EncodeDeadLetter(d), d.Value)
	// nats-server 2.10 cannot compare the last sequence of several subjects, so compare that of the stream.
	return b.repeatWhile(ctx, errConflict, func() error {
		current, err := g.reload(ctx)
		if err != nil {
			return err
		}
		latest, err := g.latestRecord(ctx, offset)
		if err != nil || latest != previous {
			return cmp.Or(err, errUnexpected)
		}
		m.Header.Set(js.ExpectedLastSeqHeader, fmt.Sprint(current.info.State.LastSeq))
		if _, err = b.store(ctx, g.stream, m, b.config.Timeout); errors.Is(err, errUnexpected) {
			return errConflict
		}
		return err
	})
}

// latestRecord returns the sequence of the latest record with an offset, or 0.
func (g *storedGroup) latestRecord(ctx context.Context, offset string) (sequence uint64, _ error) {
	for _, state := range []string{dead, redelivered} {
		r, err := g.broker.getRecord(ctx, g.stream, fields{"last_by_subj": g.subject(state, offset)})
		if ignore(js.ErrMsgNotFound, err) != nil {
			return 0, err
		}
		sequence = max(sequence, r.sequence)
	}
	return sequence, nil
}

// checkReplaced returns an error unless an offset has a record after a sequence. Only that allows
// removing the earlier record, because a refusal of storeRecord does not prove that there is a copy.
func (g *storedGroup) checkReplaced(ctx context.Context, offset pubsub.Offset, sequence uint64) error {
	latest, err := g.latestRecord(ctx, fmt.Sprint(offset))
	if err == nil && latest <= sequence {
		return removedError(offset)
	}
	return err
}

// purge removes the records with an offset, up to and including a sequence. It returns
// ErrNotFound if there are none.
func (g *storedGroup) purge(ctx context.Context, offset pubsub.Offset, sequence uint64) error {
	purged, err := g.purgeBefore(ctx, g.subject("*", fmt.Sprint(offset)), sequence+1)
	if err == nil && purged == 0 {
		return removedError(offset)
	}
	return err
}

func removedError(offset pubsub.Offset) error {
	return fmt.Errorf("%w: the dead letter with offset %d was removed before", pubsub.ErrNotFound, offset)
}

func (g *storedGroup) redeliverPartitioned(ctx context.Context, sequence uint64) error {
	r, err := g.broker.getRecord(ctx, g.stream, fields{"seq": sequence})
	if err != nil {
		return err
	}
	d, err := r.decode(g.topic)
	if err != nil {
		return err
	}
	err = g.storeRecord(ctx, redelivered, d, r.sequence)
	if errors.Is(err, errUnexpected) {
		if err := g.checkReplaced(ctx, d.Offset, r.sequence); err != nil {
			return err
		}
		err = removedError(d.Offset)
	} else if err != nil {
		return err
	}
	return cmp.Or(err, ignore(pubsub.ErrNotFound, g.purge(ctx, d.Offset, r.sequence)))
}

func (g *storedGroup) countDeadLetters(ctx context.Context) (int, error) {
	var info struct {
		State js.StreamState
		Total int // the subjects that match the filter, each with one record
	}
	err := g.broker.queryLeader(ctx, "STREAM.INFO."+g.stream, fields{"subjects_filter": g.subject(redelivered, "*")}, &info)
	return max(int(info.State.Msgs)-info.Total, 0), err
}

// nextPartitionedLetter is like opListLetters, with one dead letter at a time.
func (g *storedGroup) nextPartitionedLetter(ctx context.Context, q *request) (response, error) {
	r, err := g.broker.getRecord(ctx, g.stream, fields{"seq": q.from, "next_by_subj": g.subject(dead, "*")})
	if err != nil || r.sequence >= q.end {
		return response{next: q.end}, ignore(js.ErrMsgNotFound, err)
	}
	d, err := r.decode(g.topic)
	return response{next: r.sequence + 1, entries: []entry{{DeadLetter: d, letter: r.sequence}}}, err
}

// removePartitionedLetter is like opRedeliver and opDiscard, with one dead letter at a time.
func (g *storedGroup) removePartitionedLetter(ctx context.Context, q *request) (response, error) {
	r, err := g.nextPartitionedLetter(ctx, q)
	if err != nil || len(r.entries) == 0 {
		return r, err
	}
	if err = g.removeLetter(ctx, q.op, r.entries[0].Offset, r.entries[0].letter); err == nil {
		r.count = 1
	}
	return r, ignore(pubsub.ErrNotFound, err)
}
