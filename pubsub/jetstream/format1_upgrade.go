package jetstream

// This file converts a group from format 1 to format 2, in steps that are safe to repeat:
//
//  1. One update of the stream changes its format and its subjects. Release 2 can no longer join
//     the group or move a dead letter.
//  2. The first owner computes the state from the JetStream consumers, and writes a snapshot.
//  3. Only then the owner deletes those consumers. The dead letters stay where they are.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/nats-io/nats.go"
	js "github.com/nats-io/nats.go/jetstream"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/internal/group"
)

// Consumers that need format 1 subscribe to all events of their group. So the server can tell
// whether any of them is connected.
const (
	probeOld         = "old"         // reaches only those
	probePartitioned = "partitioned" // also reaches the consumers that work beside them
)

// hasSubscribers returns false if the server confirms that an event reaches no client.
func (g *storedGroup) hasSubscribers(ctx context.Context, event string) (bool, error) {
	_, err := g.broker.inbox.roundTrip(ctx, g.broker.config.Timeout/16, hasNoResponders, &nats.Msg{Subject: g.wakeSubject(event)})
	return err != nil, ignore(errNoReply, err)
}

// waitForOldConsumers returns when ctx ends or no consumer needs format 1. It checks several
// times, because such a consumer may be reconnecting.
func (g *storedGroup) waitForOldConsumers(ctx context.Context) {
	const checks = 5
	for absent := 0; absent < checks && g.broker.checkRunning(ctx) == nil; {
		g.broker.sleep(ctx, g.broker.config.PollInterval, nil)
		absent++
		if present, _ := g.hasSubscribers(ctx, probeOld); present {
			absent = 0
		}
	}
}

// upgrade makes the first step.
func (g *storedGroup) upgrade(ctx context.Context) error {
	if present, err := g.hasSubscribers(ctx, probePartitioned); present {
		return cmp.Or(err, fmt.Errorf("%w: consumers of group %q still use the format of v0.2.0", ErrUnavailable, g.name))
	}
	metadata := maps.Clone(g.info.Config.Metadata)
	metadata[metaFormat], metadata[metaUpgraded] = groupFormat, partitionedFormat
	return g.update(ctx, fields{"metadata": metadata, "subjects": g.subjects(), "allow_direct": true, "discard": js.DiscardNew})
}

// consumeUntilUpgraded consumes in format 1 for as long as necessary, and returns the group in format 2.
func (g *storedGroup) consumeUntilUpgraded(ctx context.Context, config pubsub.Group, handle pubsub.Handler) (*storedGroup, error) {
	for g.isPartitioned() {
		failure := g.consumeOrUpgrade(ctx, config, handle)
		current, err := whenAvailable(ctx, g.broker, func() (*storedGroup, error) { return g.reload(ctx) })
		if err != nil {
			return nil, err
		}
		if g = current; g.isPartitioned() && failure != nil {
			if !errors.Is(failure, ErrUnavailable) {
				return nil, failure
			}
			config.Logger.WarnContext(ctx, "jetstream: waiting to join the group", "error", failure)
			g.broker.sleep(ctx, g.broker.config.PollInterval, nil)
		}
	}
	return g, nil
}

func (g *storedGroup) consumeOrUpgrade(ctx context.Context, config pubsub.Group, handle pubsub.Handler) error {
	if g.broker.config.DisableGroupUpgrade {
		return g.consumePartitions(ctx, config, handle, false)
	}
	present, err := g.hasSubscribers(ctx, probeOld)
	if err == nil && present {
		config.Logger.WarnContext(ctx, "jetstream: the group keeps the format of v0.2.0 while a subject has subscribers", "subject", g.wakeSubject(probeOld))
		return g.consumePartitions(ctx, config, handle, true)
	}
	if err == nil {
		err = g.upgrade(ctx)
	}
	if errors.Is(err, nats.ErrPermissionViolation) {
		config.Logger.WarnContext(ctx, "jetstream: the group keeps the format of v0.2.0", "error", err)
		return g.consumePartitions(ctx, config, handle, false)
	}
	return err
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

// firstUnsettled also looks at the subjects that have no consumer, whose messages release 2 never delivered.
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
		if r.subject == p.subject("journal") {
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
