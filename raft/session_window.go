package raft

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/parley-go/parley/internal/contexterror"
)

// A sessionWindow numbers the commands of a session. The numbers without a result span at most
// MaxOutstanding, because the group does not store more results.
type sessionWindow struct {
	mu        sync.Mutex
	last      uint64          // number of the latest command
	pending   []uint64        // numbers of the commands without a result, in order
	waiters   []*windowWaiter // oldest first
	left      int             // how many of the waiters have left
	forNewest int             // how many of the next places go to the newest waiter
}

// A windowWaiter is a caller that waits for a place.
type windowWaiter struct {
	woken    chan struct{} // is closed to wake the caller
	deadline time.Time     // zero if the caller has none
	hasLeft  bool
}

func (w *windowWaiter) hasMoreTimeThan(other *windowWaiter) bool {
	return !other.deadline.IsZero() && (w.deadline.IsZero() || w.deadline.After(other.deadline))
}

// startCommand returns the number of the next command, and the lowest number without a result. It
// waits while the window is full.
func (w *sessionWindow) startCommand(ctx context.Context) (seq, lowest uint64, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.freePlaces() == 0 {
		if !w.wait(ctx) {
			return 0, 0, fmt.Errorf("%w: the session's window of %d commands is full (raft.MaxOutstanding): if the group is healthy, use more sessions",
				contexterror.Of(ctx), MaxOutstanding)
		}
	}
	w.last++
	w.pending = append(w.pending, w.last)
	return w.last, w.pending[0], nil
}

// endCommand records that a command has its result, and wakes a waiter for each place that this frees.
func (w *sessionWindow) endCommand(seq uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	before := w.freePlaces()
	if i, found := slices.BinarySearch(w.pending, seq); found {
		w.pending = slices.Delete(w.pending, i, i+1)
	}
	for range w.freePlaces() - before {
		w.wakeOne()
	}
}

func (w *sessionWindow) freePlaces() int {
	if len(w.pending) == 0 {
		return MaxOutstanding
	}
	return MaxOutstanding - int(w.last+1-w.pending[0])
}

// wait releases mu until the caller is woken. It returns false if ctx ends first.
func (w *sessionWindow) wait(ctx context.Context) bool {
	if ctx.Err() != nil {
		return false
	}
	waiter := &windowWaiter{woken: make(chan struct{})}
	waiter.deadline, _ = ctx.Deadline()
	w.waiters = append(w.waiters, waiter)
	w.mu.Unlock()
	select {
	case <-waiter.woken:
		w.mu.Lock()
		return true
	case <-ctx.Done():
		w.mu.Lock()
	}
	w.forNewest = min(w.forNewest+2, MaxOutstanding)
	select {
	case <-waiter.woken:
		w.wakeOne() // in place of this caller, which was woken too late
	default:
		waiter.hasLeft = true
		w.left++
		w.sweepAbove(len(w.waiters) / 2)
	}
	return false
}

// sweepAbove removes the waiters that have left, if they exceed a number. Removing each one by itself
// would take quadratic time when many callers give up together.
func (w *sessionWindow) sweepAbove(limit int) {
	if w.left > limit {
		w.waiters = slices.DeleteFunc(w.waiters, func(waiter *windowWaiter) bool { return waiter.hasLeft })
		w.left = 0
	}
}

// wakeOne wakes a random waiter, so that none starves. For each waiter that has given up, two places
// go to the newest one instead, because older waiters then have too little time left for a command.
// The random waiter keeps its place if its deadline is later.
// In the order of arrival, no command would succeed in an overload.
func (w *sessionWindow) wakeOne() {
	w.sweepAbove(0)
	if len(w.waiters) == 0 {
		w.forNewest = 0
		return
	}
	i := rand.IntN(len(w.waiters))
	if w.forNewest > 0 {
		w.forNewest--
		if newest := len(w.waiters) - 1; !w.waiters[i].hasMoreTimeThan(w.waiters[newest]) {
			i = newest
		}
	}
	close(w.waiters[i].woken)
	w.waiters = slices.Delete(w.waiters, i, i+1)
}
