package jetstream

// This file converts a group from format 1 to format 2, in steps that are safe to repeat:
//
//  1. One update of the stream changes its format and its subjects. After that, no consumer can
//     join the group in format 1, or move a dead letter in that format.
//  2. The first owner computes the state from the JetStream consumers, and writes a snapshot.
//  3. Only then the owner deletes those consumers. The dead letters stay where they are.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	js "github.com/nats-io/nats.go/jetstream"

	"github.com/parley-go/parley/pubsub/internal/group"
)

// probePartitioned is an event that each consumer in format 1 subscribes to. So the server can tell
// whether any of them is connected.
const probePartitioned = "partitioned"

var errRecentlyUsed = fmt.Errorf("%w: a consumer in the format of v0.2.0 may be reconnecting", ErrUnavailable)

// checkUnused returns nil if the server confirms that no consumer in format 1 is connected.
func (g *storedGroup) checkUnused(ctx context.Context) error {
	probe := &nats.Msg{Subject: g.wakeSubject(probePartitioned)}
	_, err := g.broker.inbox.roundTrip(ctx, g.broker.config.Timeout/16, hasNoResponders, probe)
	if errors.Is(err, errNoReply) {
		return fmt.Errorf("%w: group %q cannot be converted from the format of v0.2.0 until its consumers in that format "+
			"and all other subscribers of %s have stopped", ErrUnavailable, g.name, probe.Subject)
	}
	return err
}

// changeFormat makes the first step.
func (g *storedGroup) changeFormat(ctx context.Context) error {
	metadata := maps.Clone(g.info.Config.Metadata)
	metadata[metaFormat], metadata[metaUpgraded] = groupFormat, partitionedFormat
	err := g.update(ctx, fields{"metadata": metadata, "subjects": g.subjects(), "allow_direct": true, "discard": js.DiscardNew})
	if err != nil {
		return fmt.Errorf("converting group %q from the format of v0.2.0: %w", g.name, err)
	}
	return nil
}

// upgrade makes the first step if the group has format 1. It returns ErrUnavailable while a
// consumer uses that format.
func (g *storedGroup) upgrade(ctx context.Context) error {
	if !g.isPartitioned() {
		return nil
	}
	if err := g.checkUnused(ctx); err != nil {
		return err
	}
	return g.changeFormat(ctx)
}

// upgradeWhenUnused is like upgrade, but waits for the consumers in format 1, and returns the group
// in format 2. After it has seen such a consumer or an outage, it waits some more polls, because
// the consumer may be reconnecting.
func (g *storedGroup) upgradeWhenUnused(ctx context.Context, logger *slog.Logger) (_ *storedGroup, err error) {
	reconnectTime := 5 * min(g.broker.config.PollInterval, time.Second)
	var failed, warned time.Time
	attempt := func() (*storedGroup, error) {
		current, err := g.reload(ctx)
		if err == nil && current.isPartitioned() {
			if err = current.checkUnused(ctx); err == nil && time.Since(failed) < reconnectTime {
				return nil, errRecentlyUsed
			} else if err == nil {
				err = current.changeFormat(ctx)
			}
		}
		if errors.Is(err, ErrUnavailable) {
			if failed = time.Now(); failed.Sub(warned) >= time.Minute {
				logger.WarnContext(ctx, "jetstream: waiting to convert the group", "error", err)
				warned = failed
			}
		}
		return current, err
	}
	for err == nil && g.isPartitioned() { // the attempt after the change loads the new format
		g, err = whenAvailable(ctx, g.broker, attempt)
	}
	return g, err
}

// importPartitions computes the state of a group of format 1.
func (p *progress) importPartitions(ctx context.Context) error {
	consumers := map[string]*js.ConsumerInfo{} // by subject
	lastReached := uint64(0)
	for _, partition := range p.partitions() {
		info, err := p.broker.partitionInfo(ctx, partition)
		if ignore(js.ErrConsumerNotFound, err) != nil { // a missing consumer has settled nothing
			return err
		}
		consumers[partition.subject] = &info
		if partition.stream != p.stream {
			lastReached = max(lastReached, info.Delivered.Stream, info.AckFloor.Stream)
		}
	}
	start, err := p.firstUnsettled(ctx, consumers)
	if err != nil {
		return err
	}
	p.state = group.New(1, start)
	letters, err := p.importLetters(ctx, consumers[p.subject(redelivered, "*")])
	if err != nil {
		return err
	}
	return p.scan(ctx, &p.messages, start, min(lastReached+1, p.end), func(r record) error {
		c := cmp.Or(consumers[r.subject], &js.ConsumerInfo{})
		if _, isLetter := letters[r.sequence]; isLetter || r.sequence <= c.AckFloor.Stream {
			p.state.SkipTo(r.sequence+1, false)
			return nil
		}
		p.state.SkipTo(r.sequence, false)
		p.add(r)
		p.holdIfPending(r.sequence, c)
		return nil
	})
}

// holdIfPending makes the first unsettled message of a consumer wait for one lease if it was
// delivered. A consumer that is cut off may still work on it.
func (p *progress) holdIfPending(offset uint64, c *js.ConsumerInfo) {
	if c.NumAckPending > 0 {
		c.NumAckPending = 0
		p.state.Hold(p.now(), offset, int64(c.Config.AckWait), max(int(c.Delivered.Consumer-c.AckFloor.Consumer), 1))
	}
}

// firstUnsettled also looks at the subjects that have no consumer, whose messages format 1 never delivered.
func (p *progress) firstUnsettled(ctx context.Context, consumers map[string]*js.ConsumerInfo) (uint64, error) {
	var info js.StreamInfo
	if err := p.broker.queryLeader(ctx, "STREAM.INFO."+p.messages.name, fields{"subjects_filter": ">"}, &info); err != nil {
		return 0, err
	}
	if len(info.State.Subjects) == 0 || len(info.State.Subjects) > 2*maxPartitions {
		return max(p.start, info.State.FirstSeq), nil
	}
	first := p.end
	for subject := range info.State.Subjects {
		from := max(p.start, cmp.Or(consumers[subject], &js.ConsumerInfo{}).AckFloor.Stream+1)
		last, err := p.broker.getRecord(ctx, p.messages.name, fields{"last_by_subj": subject})
		if ignore(js.ErrMsgNotFound, err) != nil {
			return 0, err
		}
		if err != nil || last.sequence >= from {
			first = min(first, from)
		}
	}
	return max(first, info.State.FirstSeq), nil
}

// importLetters adds the dead and the redelivered letters, and returns them by offset. Of several
// records for one offset, the latest counts.
func (p *progress) importLetters(ctx context.Context, c *js.ConsumerInfo) (map[uint64]group.Message, error) {
	latest, isRedelivered := map[uint64]group.Message{}, map[uint64]bool{}
	err := p.scan(ctx, &p.letters, 1, p.info.State.LastSeq+1, func(r record) error {
		// A NATS server keeps the files of a deleted stream if it is still removing those of an earlier one
		// with that name. The next group then finds them in its stream, under another ID.
		if r.subject == p.subject("journal") || !strings.HasPrefix(r.subject, p.subject()+".") {
			return nil
		}
		e, err := p.readLetter(ctx, r.sequence)
		if err == nil {
			latest[uint64(e.Offset)] = letterMessage(e.DeadLetter, r.sequence)
			isRedelivered[r.sequence] = r.subject == p.subject(redelivered, lastToken(r.subject))
		}
		return ignore(errMissingFrame, err) // r is not the first frame of its letter
	})
	for _, m := range slices.SortedFunc(maps.Values(latest), func(a, b group.Message) int { return cmp.Compare(a.Letter, b.Letter) }) {
		p.state.AddLetter(m.Offset, m.Letter)
		switch {
		case !isRedelivered[m.Letter]:
		case m.Letter <= c.AckFloor.Stream:
			p.state.Discard(m.Letter)
		default:
			p.state.Redeliver(m)
			p.holdIfPending(m.Offset, c)
		}
	}
	return latest, err
}

func (g *storedGroup) isPartitionedLetter(r record) bool {
	offset := lastToken(r.subject)
	return r.subject == g.subject(dead, offset) || r.subject == g.subject(redelivered, offset)
}

// scan visits the records of a stream from next to before end.
func (p *progress) scan(ctx context.Context, stream *recordCache, next, end uint64, visit func(record) error) error {
	for next < end {
		r, err := stream.get(ctx, next, end)
		if gap, ok := errors.AsType[*gapError](err); ok {
			next = gap.next
			continue
		} else if err != nil {
			return err
		}
		if err := visit(r); err != nil {
			return err
		}
		next++
	}
	return nil
}
