package jetstream

// This file keeps a reader from passing over new messages that have the offsets of lost ones.
// truncation.go does that for groups.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	js "github.com/nats-io/nats.go/jetstream"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/internal/consumer"
)

const (
	// maxUnwatched is a time that is too short for a topic to lose messages and to grow back.
	maxUnwatched = time.Second
	// maxComparisons is how often a reader asks for a message that it needs only for a comparison.
	maxComparisons = 3
)

// transferTime returns how long the last record may take on a slow link. That time is no pause,
// because such a link would otherwise carry large messages twice.
func transferTime(records []record) time.Duration {
	if len(records) == 0 {
		return 0
	}
	return new(consumer.TransferLimit).For(len(records[len(records)-1].data))
}

// passedMessages is what a reader knows of the messages before its next one.
type passedMessages struct {
	first  uint64 // the lowest offset that it knows of
	last   mark   // its time is 0 until the reader has fetched a message
	newest int64  // no message from first to last has a later time

	confirmed   time.Time // when the topic was known to have them; zero after a failure
	comparedEnd mark      // the last message of the topic at the latest comparison
	failures    int       // of comparisons in a row
}

// beginIfAtEnd does not fetch the last message, which can be large. The server derives LastTime anew
// after deletions and restarts, so that time is only a bound, together with the server's clock.
func (p *passedMessages) beginIfAtEnd(info js.StreamInfo, next uint64) {
	state := info.State
	if p.last.offset != 0 || state.LastSeq == 0 || next != state.LastSeq+1 {
		return
	}
	p.first = state.LastSeq
	p.last.offset = state.LastSeq
	p.newest = max(cmp.Or(state.LastTime, info.TimeStamp).UnixNano(), info.TimeStamp.UnixNano())
	p.comparedEnd = mark{state.LastSeq, state.LastTime.UnixNano()}
}

func (p *passedMessages) add(r record) {
	p.last = mark{r.sequence, r.time.UnixNano()}
	p.first = cmp.Or(p.first, r.sequence)
	p.newest = max(p.newest, p.last.time)
}

// isReplacedBy reports whether a record at a passed offset is certainly a new message.
func (p *passedMessages) isReplacedBy(r record) bool {
	stored := r.time.UnixNano()
	if r.sequence == p.last.offset && p.last.time != 0 {
		return stored != p.last.time
	}
	return stored > p.newest
}

// firstComparable returns the lowest offset at which a message can prove a loss. With replicas, one from
// before the reader's start cannot: the leader may lag, and an earlier leader's clock may have been ahead.
func (p *passedMessages) firstComparable(info js.StreamInfo) uint64 {
	first := max(info.State.FirstSeq, 1)
	hasFollowers := info.Cluster != nil && len(info.Cluster.Replicas) > 0 // also while a single replica moves
	if info.Config.Replicas > 1 || hasFollowers {
		return max(first, p.first)
	}
	return first
}

// checkPassed returns ErrRewound if a new message has an offset that the reader has passed. A topic
// that is only too short proves nothing, because a new leader of the stream may be catching up.
func (r *topicReader) checkPassed(ctx context.Context) error {
	state, p := r.info.State, &r.passed
	end := mark{state.LastSeq, state.LastTime.UnixNano()}
	offset := min(p.last.offset, end.offset)
	isUnchanged := end == p.last || end == p.comparedEnd && end.offset == offset
	if isUnchanged || offset < p.firstComparable(r.info) {
		return nil
	}
	records, err := r.read(ctx, offset, 1)
	switch {
	case errors.Is(err, pubsub.ErrDeleted):
	case err != nil:
		p.failures++
		if p.failures < maxComparisons {
			return cmp.Or(r.broker.checkRunning(ctx), fmt.Errorf("%w: compare message %d: %w", ErrUnavailable, offset, err))
		}
	case p.isReplacedBy(records[0]):
		return fmt.Errorf("%w: stream %s has lost message %d", pubsub.ErrRewound, r.name, p.last.offset)
	case offset == p.last.offset:
		p.add(records[0])
	}
	p.comparedEnd, p.failures = end, 0
	return nil
}
