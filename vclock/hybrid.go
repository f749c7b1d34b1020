package vclock

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/parley-go/parley/internal/opaque"
)

// DefaultMaxOffset is the MaxOffset of a zero HybridConfig.
const DefaultMaxOffset = 500 * time.Millisecond

// HybridConfig configures a Hybrid or a Durable clock. Every value is valid.
type HybridConfig struct {
	// MaxOffset is how far a remote timestamp may be ahead of the time on this
	// machine. Observe rejects timestamps that are further ahead, because a single
	// wrong clock would otherwise advance the clocks of all nodes. MaxOffset must be
	// larger than the normal clock difference between two machines. The default is
	// DefaultMaxOffset. Timestamps after the year 2111 are always rejected.
	MaxOffset time.Duration

	// Now returns the time of day. The default is time.Now. It must be safe for
	// concurrent use.
	Now func() time.Time
}

// Hybrid is a hybrid logical clock. Its timestamps are close to the time of day, and
// an effect always has a higher timestamp than its cause. They increase even while the
// machine's clock stands still or is set back.
//
// A process that restarts after the machine's clock was set back starts with lower
// timestamps than before. Use [Durable] if that matters.
//
// Two nodes can issue the same timestamp, so a total order compares their names next.
// A Hybrid is safe for concurrent use, never blocks, and must not be copied.
//
// See Kulkarni et al., "Logical Physical Clocks", 2014. The timestamps have the
// compact format of section 6.
type Hybrid struct {
	OpaqueHybrid opaque.Field // always nil; makes an encoder fail that would lose the state

	noJSON
	last      atomic.Uint64 // the highest Stamp that was issued
	maxOffset int64         // in microseconds
	now       func() time.Time
}

// NewHybrid returns a clock that starts at the time of day.
func NewHybrid(config HybridConfig) *Hybrid {
	h := new(Hybrid)
	h.init(0, config)
	return h
}

// init makes h issue only timestamps above last. It caps last at the latest valid time,
// because a higher value can only come from a damaged file.
func (h *Hybrid) init(last Stamp, config HybridConfig) {
	h.now = config.Now
	if h.now == nil {
		h.now = time.Now
	}
	maxOffset := config.MaxOffset
	if maxOffset <= 0 {
		maxOffset = DefaultMaxOffset
	}
	h.maxOffset = int64((maxOffset-1)/time.Microsecond) + 1 // rounded up
	h.last.Store(uint64(min(last, stampAt(maxMicros))))
}

// Now returns the timestamp of a new event, such as a write or sending a message. It
// is higher than every timestamp that this clock has issued or observed.
func (h *Hybrid) Now() Stamp {
	stamp, _ := h.next(h.readTime(), 0, math.MaxUint64)
	return stamp
}

// Observe returns the timestamp of receiving a message that was sent at remote. It is
// higher than remote and than every timestamp that this clock has issued or observed.
//
// If remote is too far in the future, the error is an *OffsetError, and the clock is
// unchanged. The caller should drop the message, because using it could order an
// effect before its cause.
func (h *Hybrid) Observe(remote Stamp) (Stamp, error) {
	now := h.readTime()
	if err := h.checkOffset(remote, now); err != nil {
		return 0, err
	}
	stamp, _ := h.next(now, remote, math.MaxUint64)
	return stamp, nil
}

// next issues the next timestamp. It is not before now, and it is above remote and all
// earlier timestamps. If it would exceed bound, next returns false and issues nothing.
func (h *Hybrid) next(now, remote, bound Stamp) (stamp Stamp, issued bool) {
	for {
		last := h.last.Load()
		stamp = max(now, Stamp(last)+1, remote+1)
		if stamp > bound {
			return stamp, false
		}
		if h.last.CompareAndSwap(last, uint64(stamp)) {
			return stamp, true
		}
	}
}

// Ahead returns how far the last timestamp is ahead of the time on this machine. It is
// 0 in normal operation. It is higher after the machine's clock was set back, or if
// another node is ahead. Other nodes reject the timestamps of this clock while Ahead
// exceeds their MaxOffset.
func (h *Hybrid) Ahead() time.Duration {
	return timeAhead(Stamp(h.last.Load()), h.readTime())
}

// checkOffset returns an error if remote is too far ahead of now.
func (h *Hybrid) checkOffset(remote, now Stamp) error {
	limit := stampAt(now.micros() + h.maxOffset)
	if remote.micros() <= limit.micros() {
		return nil
	}
	return &OffsetError{
		Remote:    remote,
		Offset:    timeAhead(remote, now),
		MaxOffset: timeAhead(limit, now),
	}
}

// timeAhead returns how far s is ahead of now, or 0 if it is not.
func timeAhead(s, now Stamp) time.Duration {
	return time.Duration(max(s.micros()-now.micros(), 0)) * time.Microsecond
}

// readTime returns the time of day.
func (h *Hybrid) readTime() Stamp { return stampAt(h.now().UnixMicro()) }

// startStopwatch returns a function that reports how much time has passed. Setting the time of
// day does not affect it.
func startStopwatch() func() time.Duration {
	start := time.Now()
	return func() time.Duration { return time.Since(start) }
}
