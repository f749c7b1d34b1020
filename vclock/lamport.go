package vclock

import (
	"encoding/json"
	"fmt"
	"strconv"
	"sync/atomic"

	"github.com/parley-go/parley/internal/opaque"
)

// Lamport is a logical clock with a single counter. If one event happened before
// another, its time is lower. The reverse is not true. Events on different nodes can
// have the same time, so a total order compares the names of the nodes next.
//
// The zero value is at time 0 and ready to use. After a restart, pass the last time of
// this node to Observe, or times that its peers have seen. A Lamport is safe for
// concurrent use and must not be copied.
//
// See Lamport, "Time, Clocks, and the Ordering of Events in a Distributed System",
// 1978.
type Lamport struct {
	OpaqueLamport opaque.Field // always nil; makes an encoder fail that would lose the state

	time atomic.Uint64
}

// Tick returns the time of a new event, such as sending a message. The first time
// is 1. Each time is higher than all that this clock returned before.
func (l *Lamport) Tick() uint64 { return l.time.Add(1) }

// Observe returns the time of receiving a message. remote is the time at which the message
// was sent, and the result is higher. If remote exceeds MaxCounter, the error is
// ErrTooLarge, and the clock is unchanged.
func (l *Lamport) Observe(remote uint64) (uint64, error) {
	if remote > MaxCounter { // the counter would soon overflow and restart at 0
		return 0, fmt.Errorf("%w: Lamport time is %d, the maximum is %d", ErrTooLarge, remote, uint64(MaxCounter))
	}
	for {
		last := l.time.Load()
		next := max(last, remote) + 1
		if l.time.CompareAndSwap(last, next) {
			return next, nil
		}
	}
}

// Now returns the time of the last event.
func (l *Lamport) Now() uint64 { return l.time.Load() }

// String returns the time of the last event.
func (l *Lamport) String() string { return strconv.FormatUint(l.Now(), 10) }

// MarshalJSON returns the time of the last event as a number.
func (l *Lamport) MarshalJSON() ([]byte, error) { return json.Marshal(l.Now()) }

// UnmarshalJSON advances the clock to the time that MarshalJSON encoded. It never sets the
// clock back. The error is ErrCorrupt, or that of Observe.
func (l *Lamport) UnmarshalJSON(data []byte) (err error) {
	var saved uint64
	if err := json.Unmarshal(data, &saved); err != nil {
		return fmt.Errorf("%w: Lamport time: %w", ErrCorrupt, err)
	}
	if saved > l.Now() {
		_, err = l.Observe(saved - 1) // Observe adds 1
	}
	return err
}
