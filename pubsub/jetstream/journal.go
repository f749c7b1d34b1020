package jetstream

// The journal of a group is a chain of links on one subject. The server stores a link only if it
// follows the last one. So a new owner fences the previous owner by adding one link.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	js "github.com/nats-io/nats.go/jetstream"

	"github.com/parley-go/parley/pubsub"
)

var (
	errReplaced       = fmt.Errorf("%w: the group has a new owner", ErrUnavailable)
	errStreamNotKnown = fmt.Errorf("%w: a server does not know stream", ErrUnavailable)
)

// A journal is one owner's view of the chain.
type journal struct {
	*storedGroup
	owner uint64

	last, snapshot uint64 // the sequences of the last link, and of the first link of the latest snapshot
	snapshotBytes  int
	links, bytes   int // after the snapshot
}

// partSize returns how much data one message carries, with room for its own fields.
func (b *Broker) partSize() int { return int(min(b.conn.MaxPayload()*3/4, 512<<10)) }

// readJournalEnd returns the journal as its last link describes it. The owner of an empty journal is 0.
func (g *storedGroup) readJournalEnd(ctx context.Context) (*journal, error) {
	r, err := g.lastLink(ctx)
	if err != nil || r.sequence == 0 {
		return &journal{storedGroup: g}, err
	}
	var l link
	if err := decodeStored(g.stream, r.sequence, r.data, l.fields); err != nil {
		return nil, err
	}
	j := &journal{storedGroup: g, owner: l.owner}
	j.advance(l, r.sequence)
	return j, nil
}

// lastLink waits while the servers of a cluster disagree whether the stream exists, as they do
// just after it was created.
func (g *storedGroup) lastLink(ctx context.Context) (r record, _ error) {
	err := g.broker.repeatWhile(ctx, errStreamNotKnown, func() (err error) {
		r, err = g.broker.getRecord(ctx, g.stream, fields{"last_by_subj": g.subject("journal")})
		if !errors.Is(err, js.ErrStreamNotFound) {
			return ignore(js.ErrMsgNotFound, err)
		}
		if _, err := g.reload(ctx); err != nil { // it decides whether the group is deleted
			return err
		}
		return fmt.Errorf("%w %s", errStreamNotKnown, g.stream)
	})
	return r, err
}

func (j *journal) advance(l link, sequence uint64) {
	j.last, j.snapshot = sequence, l.snapshot
	if l.flags == firstPart|lastPart|snapshotPart {
		j.snapshot = sequence
	}
}

// count adds a link to the sizes.
func (j *journal) count(l link) {
	const overhead = 160 // of a message in a stream
	if l.flags&snapshotPart != 0 {
		j.snapshotBytes += overhead + len(l.data)
	} else {
		j.links++
		j.bytes += overhead + len(l.data)
	}
}

// needsSnapshot limits the size of the journal, and the time that a new owner needs to read it.
func (j *journal) needsSnapshot() bool {
	return j.snapshot == 0 || j.bytes > j.snapshotBytes+256<<10 || j.links > 256+j.snapshotBytes>>12
}

// read returns the complete changes from the latest snapshot on.
func (j *journal) read(ctx context.Context) (changes []change, _ error) {
	links, err := j.readLinks(ctx)
	if err != nil {
		return nil, err
	}
	var data []byte
	for _, l := range links {
		j.count(l)
		if l.flags&firstPart != 0 { // an owner may have stopped between the parts of a change
			data = nil
		}
		data = append(data, l.data...)
		if l.flags&lastPart != 0 {
			var c change
			if err := decodeStored(j.stream, j.snapshot, data, c.fields); err != nil {
				return nil, err
			}
			changes = append(changes, c)
		}
	}
	return changes, nil
}

func (j *journal) readLinks(ctx context.Context) (links []link, _ error) {
	stream, found := j.reader(j.subject("journal")), map[uint64][]byte{}
	for next, more := j.snapshot, true; more && next <= j.last; {
		records := stream.readDirect(ctx, next, batchMessages)
		more = len(records) > 0 && records[0].sequence >= next
		for _, r := range records {
			found[r.sequence], next = r.data, r.sequence+1
		}
	}
	for sequence := j.last; sequence >= j.snapshot; {
		if found[sequence] == nil {
			records, err := stream.read(ctx, sequence, 1)
			if errors.Is(err, pubsub.ErrDeleted) {
				return nil, j.missingLinkError(ctx, sequence)
			} else if err != nil {
				return nil, err
			}
			found[sequence] = records[0].data
		}
		var l link
		if err := decodeStored(j.stream, sequence, found[sequence], l.fields); err != nil {
			return nil, err
		}
		links, sequence = append(links, l), min(l.previous, sequence-1)
	}
	slices.Reverse(links)
	return links, nil
}

func (j *journal) missingLinkError(ctx context.Context, sequence uint64) error {
	if current, err := j.readJournalEnd(ctx); err != nil {
		return err
	} else if current.snapshot != j.snapshot {
		return errReplaced
	}
	return fmt.Errorf("%w: message %d of stream %s is deleted, but has progress of the group", pubsub.ErrCorrupt, sequence, j.stream)
}

// claim makes the journal belong to a new owner.
func (j *journal) claim(ctx context.Context, owner uint64) error {
	j.owner = owner
	return j.add(ctx, link{snapshot: j.snapshot})
}

// write stores a change. After an error, the journal must not be used.
func (j *journal) write(ctx context.Context, c change, isSnapshot bool) error {
	if isSnapshot {
		j.snapshotBytes, j.links, j.bytes = 0, 0, 0
	}
	parts := slices.Collect(slices.Chunk(encodeStored(c.fields), j.broker.partSize()))
	var first uint64
	for i, part := range parts {
		l := link{snapshot: j.snapshot, data: part}
		if i == 0 {
			l.flags |= firstPart
		}
		if i == len(parts)-1 {
			l.flags |= lastPart
		}
		if isSnapshot {
			l.flags |= snapshotPart
		}
		if l.flags == lastPart|snapshotPart {
			l.snapshot = first
		}
		if err := j.add(ctx, l); err != nil {
			return err
		}
		j.count(l)
		if i == 0 {
			first = j.last
		}
	}
	return nil
}

// add stores a link. It repeats the request until Config.Timeout has passed, because a cluster
// loses requests during an election.
func (j *journal) add(ctx context.Context, l link) error {
	l.owner, l.previous = j.owner, j.last
	m := &nats.Msg{
		Subject: j.subject("journal"), Data: encodeStored(l.fields),
		Header: nats.Header{js.ExpectedLastSubjSeqHeader: {strconv.FormatUint(j.last, 10)}},
	}
	b, timeout := j.broker, j.broker.config.Timeout/16
	err := b.repeatWhile(ctx, ErrUnavailable, func() error {
		sequence, err := j.tryAdd(ctx, m, timeout)
		if err == nil {
			j.advance(l, sequence)
		} else if errors.Is(err, errNoReply) {
			timeout *= 2
		}
		return err
	})
	if errors.Is(err, errUnexpected) {
		return errReplaced
	}
	if errors.Is(err, pubsub.ErrFull) { // make room for the next owner
		purgeErr := j.purgeBefore(ctx, j.subject("journal"), j.snapshot)
		return errors.Join(err, purgeErr)
	}
	return err
}

func (j *journal) tryAdd(ctx context.Context, m *nats.Msg, timeout time.Duration) (uint64, error) {
	sequence, err := j.broker.store(ctx, j.stream, m, timeout)
	if !errors.Is(err, errUnexpected) {
		return sequence, err
	}
	switch last, err := j.lastLink(ctx); {
	case err != nil || bytes.Equal(last.data, m.Data): // an earlier attempt has stored it
		return last.sequence, err
	case last.sequence == j.last: // the cluster is still storing a link
		return 0, errConflict
	}
	return 0, errUnexpected
}
