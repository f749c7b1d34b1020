package raft

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/parley-go/parley/internal/contexterror"
	"github.com/parley-go/parley/internal/wait"
)

// A sessionWindow numbers the commands of a session. The numbers without a result span at most
// MaxOutstanding, because the group does not store more results.
type sessionWindow struct {
	mu       sync.Mutex
	last     uint64      // number of the latest command
	pending  []uint64    // numbers of the commands without a result, in order
	finished wait.Change // closed when a command has its result
}

// startCommand returns the number of the next command, and the lowest number without a result. It
// waits while the window is full.
func (w *sessionWindow) startCommand(ctx context.Context) (seq, lowest uint64, err error) {
	w.mu.Lock()
	for len(w.pending) > 0 && w.last+1-w.pending[0] >= MaxOutstanding {
		finished := w.finished.Next()
		w.mu.Unlock()
		select {
		case <-finished:
		case <-ctx.Done():
			return 0, 0, fmt.Errorf("%w: the session's window of %d commands is full (raft.MaxOutstanding): if the group is healthy, use more sessions",
				contexterror.Of(ctx), MaxOutstanding)
		}
		w.mu.Lock()
	}
	defer w.mu.Unlock()
	w.last++
	w.pending = append(w.pending, w.last)
	return w.last, w.pending[0], nil
}

// endCommand frees the place of a command, for which all waiters compete. Waking only one would fail
// more calls in an overload: the oldest waiter has no time left, a random one often has too little, and
// the newest one makes patient callers starve.
func (w *sessionWindow) endCommand(seq uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if i, found := slices.BinarySearch(w.pending, seq); found {
		w.pending = slices.Delete(w.pending, i, i+1)
	}
	w.finished.Announce()
}
