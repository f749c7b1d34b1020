// Package waiters keeps the callers that wait for the outcome of a command or a read.
//
// Each caller gets exactly one outcome, and leaves the Table with it. The package knows indexes,
// terms and errors, and nothing of the core.
package waiters

import (
	"context"
	"sync"
	"sync/atomic"
)

// A Waiter is a caller that waits for the result of a command or of a read. The node
// calls Finish exactly once.
//
// Waiters are reused. If the caller gives up, the node still refers to the Waiter, so
// Finish recycles it. Otherwise the caller recycles it.
type Waiter struct {
	pool  *sync.Pool // one for each node, because nodes in different synctest bubbles must not share channels
	state atomic.Int32
	done  chan struct{} // gets one value from Finish

	// The caller may read these after done.
	Index  uint64 // of the command in the log; of a read, the index that must be applied
	Term   uint64
	Result []byte
	Err    error
}

// The states of a Waiter.
const (
	Queued    int32 = iota // the command is in the queue of the node
	InLog                  // the command may be in a log
	Done                   // Finish was called
	abandoned              // the caller has given up
)

// Recycle lets Table.New return w again. Nothing may refer to w afterwards.
func (w *Waiter) Recycle() {
	w.state.Store(Queued)
	w.Index, w.Term, w.Result, w.Err = 0, 0, nil, nil
	w.pool.Put(w)
}

// MarkInLog is called before the command is proposed. It returns false if the caller has
// given up.
func (w *Waiter) MarkInLog() bool { return w.state.CompareAndSwap(Queued, InLog) }

// Finish returns the result to the caller. The node must not use w afterwards.
func (w *Waiter) Finish(result []byte, err error) {
	w.Result, w.Err = result, err
	if w.state.Swap(Done) == abandoned {
		w.Recycle()
		return
	}
	w.done <- struct{}{}
}

// Wait waits until Finish is called or ctx ends. It returns Done if there is a
// result. Otherwise it returns the state in which the caller has given up, and the caller
// must not use w afterwards.
func (w *Waiter) Wait(ctx context.Context) (state int32) {
	select {
	case <-w.done:
		return Done
	case <-ctx.Done():
	}
	for {
		state := w.state.Load()
		if state == Done {
			<-w.done
			return Done
		}
		if w.state.CompareAndSwap(state, abandoned) {
			return state
		}
	}
}
