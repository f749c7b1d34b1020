package raft

import (
	"container/list"
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/parley-go/parley/internal/contexterror"
)

// A sessionWindow numbers the commands of a session. The numbers without a result span at most
// MaxOutstanding, because the group does not store more results.
type sessionWindow struct {
	mu      sync.Mutex
	last    uint64    // number of the latest command
	pending []uint64  // numbers of the commands without a result, in order
	waiters list.List // of *windowWaiter, the oldest first; empty unless the window is full

	newestUntil uint64 // the numbers up to this one mostly go to the newest waiter
}

type windowWaiter struct {
	admitted    chan struct{}
	seq, lowest uint64 // 0 until admitted is closed
}

// startCommand returns the number of the next command, and the lowest number without a result. It
// waits while the window is full.
func (w *sessionWindow) startCommand(ctx context.Context) (seq, lowest uint64, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.isFull() {
		seq, lowest = w.takeNumber()
		return seq, lowest, nil
	}
	waiter := &windowWaiter{admitted: make(chan struct{})}
	element := w.waiters.PushBack(waiter)
	w.mu.Unlock()
	select {
	case <-waiter.admitted:
	case <-ctx.Done():
	}
	w.mu.Lock()
	if waiter.seq == 0 {
		w.waiters.Remove(element)
		w.recordGaveUp()
		return 0, 0, fmt.Errorf("%w: the session's window of %d commands is full (raft.MaxOutstanding): if the group is healthy, use more sessions",
			contexterror.Of(ctx), MaxOutstanding)
	}
	return waiter.seq, waiter.lowest, nil
}

func (w *sessionWindow) isFull() bool {
	return len(w.pending) > 0 && w.last+1-w.pending[0] >= MaxOutstanding
}

func (w *sessionWindow) takeNumber() (seq, lowest uint64) {
	w.last++
	w.pending = append(w.pending, w.last)
	return w.last, w.pending[0]
}

// endCommand frees the place of a command, and wakes one waiter for each free place.
func (w *sessionWindow) endCommand(ctx context.Context, seq uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if ctx.Err() != nil {
		w.recordGaveUp()
	}
	if i, found := slices.BinarySearch(w.pending, seq); found {
		w.pending = slices.Delete(w.pending, i, i+1)
	}
	for w.waiters.Len() > 0 && !w.isFull() {
		waiter := w.waiters.Remove(w.nextWaiter()).(*windowWaiter)
		waiter.seq, waiter.lowest = w.takeNumber()
		close(waiter.admitted)
	}
}

// recordGaveUp notes that the context of a caller has ended while it waited for a place or a result.
func (w *sessionWindow) recordGaveUp() { w.newestUntil = w.last + newestFor }

const (
	newestFor   = 2 * MaxOutstanding // places after a caller has given up
	oldestEvery = 8                  // of those places, so that no caller waits for ever
)

// nextWaiter keeps the order of arrival, unless callers give up. It then prefers the newest waiter,
// because in an overload the oldest has no time left, and no command would succeed.
func (w *sessionWindow) nextWaiter() *list.Element {
	if w.last < w.newestUntil && w.last%oldestEvery != 0 {
		return w.waiters.Back()
	}
	return w.waiters.Front()
}
