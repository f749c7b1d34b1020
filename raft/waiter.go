package raft

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
)

// A waiter is a caller that waits for the result of a command or of a read. The node
// calls finish exactly once.
//
// Waiters are reused. If the caller gives up, the node still refers to the waiter, so
// finish recycles it. Otherwise the caller recycles it.
type waiter struct {
	pool  *sync.Pool // one for each node, because nodes in different synctest bubbles must not share channels
	state atomic.Int32
	done  chan struct{} // gets one value from finish

	// The caller may read these after done.
	index  uint64 // of the command in the log; of a read, the index that must be applied
	term   uint64
	result []byte
	err    error
}

// The states of a waiter.
const (
	waiterQueued    int32 = iota // the command is in the queue of the node
	waiterInLog                  // the command may be in a log
	waiterDone                   // finish was called
	waiterAbandoned              // the caller has given up
)

func (n *Node) newWaiter() *waiter {
	if w, ok := n.waiters.Get().(*waiter); ok {
		return w
	}
	return &waiter{pool: &n.waiters, done: make(chan struct{}, 1)}
}

func (w *waiter) recycle() {
	w.state.Store(waiterQueued)
	w.index, w.term, w.result, w.err = 0, 0, nil, nil
	w.pool.Put(w)
}

// markInLog is called before the command is proposed. It returns false if the caller has
// given up.
func (w *waiter) markInLog() bool { return w.state.CompareAndSwap(waiterQueued, waiterInLog) }

// finish returns the result to the caller. The node must not use w afterwards.
func (w *waiter) finish(result []byte, err error) {
	w.result, w.err = result, err
	if w.state.Swap(waiterDone) == waiterAbandoned {
		w.recycle()
		return
	}
	w.done <- struct{}{}
}

// wait waits until finish is called or ctx ends. It returns waiterDone if there is a
// result. Otherwise it returns the state in which the caller has given up, and the caller
// must not use w afterwards.
func (w *waiter) wait(ctx context.Context) (state int32) {
	select {
	case <-w.done:
		return waiterDone
	case <-ctx.Done():
	}
	for {
		state := w.state.Load()
		if state == waiterDone {
			<-w.done
			return waiterDone
		}
		if w.state.CompareAndSwap(state, waiterAbandoned) {
			return state
		}
	}
}

// dropped and uncertain wrap an error in ErrDropped and ErrUncertain.
func dropped(why error) error   { return fmt.Errorf("%w: %w", ErrDropped, why) }
func uncertain(why error) error { return fmt.Errorf("%w: %w", ErrUncertain, why) }

// refused wraps an error in ErrDropped and ErrRefused.
func refused(why error) error { return fmt.Errorf("%w: %w: %w", ErrDropped, ErrRefused, why) }

// termWaiters are the waiters for the entries of one term, in the order of their indexes.
// Those before head are removed.
type termWaiters struct {
	term    uint64
	waiters []*waiter
	head    int
}

// hasCallers reports whether a caller is still waiting.
func (t termWaiters) hasCallers() bool {
	return slices.ContainsFunc(t.waiters[t.head:], func(w *waiter) bool { return w.state.Load() != waiterAbandoned })
}

// addWaiters adds the waiters of entries that were just proposed. The caller holds mu.
func (n *Node) addWaiters(term, first uint64, batch []*waiter) {
	last := len(n.waitersByTerm) - 1
	if last < 0 || n.waitersByTerm[last].term != term {
		n.waitersByTerm = append(n.waitersByTerm, termWaiters{term: term})
		last++
	}
	t := &n.waitersByTerm[last]
	if t.head > len(t.waiters)/2 {
		rest := copy(t.waiters, t.waiters[t.head:])
		clear(t.waiters[rest:])
		t.waiters, t.head = t.waiters[:rest], 0
	}
	for i, w := range batch {
		w.index, w.term = first+uint64(i), term
	}
	t.waiters = append(t.waiters, batch...)
}

// takeWaiters is called when the entry at an index is applied. It removes the waiters
// whose outcome is known by then, and appends them to waiters. The outcome is known for all
// entries up to this index. It is also known for later entries with an older term, because
// they can no longer be committed. The caller holds mu.
func (n *Node) takeWaiters(index, term uint64, waiters []*waiter) []*waiter {
	empty := 0
	for i := range n.waitersByTerm {
		t := &n.waitersByTerm[i]
		for t.head < len(t.waiters) && (t.waiters[t.head].index <= index || t.term < term) {
			waiters = append(waiters, t.waiters[t.head])
			t.waiters[t.head] = nil
			t.head++
		}
		if t.head == len(t.waiters) {
			empty++
		}
	}
	if empty == len(n.waitersByTerm) && empty > 0 {
		// Keep the memory of the latest term for its next command.
		t := n.waitersByTerm[len(n.waitersByTerm)-1]
		clear(n.waitersByTerm)
		n.waitersByTerm = append(n.waitersByTerm[:0], termWaiters{term: t.term, waiters: t.waiters[:0]})
	}
	return waiters
}

// failUncommittedWaiters returns ErrUncertain to the callers whose commands are not
// committed. The node calls it when it was removed, because it will not learn whether
// they are. The caller holds mu.
func (n *Node) failUncommittedWaiters() {
	for i := range n.waitersByTerm {
		t := &n.waitersByTerm[i]
		kept := t.head
		for kept < len(t.waiters) && t.waiters[kept].index <= n.core.CommitIndex() {
			kept++
		}
		for _, w := range t.waiters[kept:] {
			w.finish(nil, uncertain(ErrRemoved))
		}
		clear(t.waiters[kept:])
		t.waiters = t.waiters[:kept]
	}
}

// failLogWaiters returns ErrUncertain to all callers whose commands are in the log. The
// caller holds mu.
func (n *Node) failLogWaiters(reason error) {
	for _, w := range n.takeWaiters(math.MaxUint64, 0, nil) {
		w.finish(nil, uncertain(reason))
	}
	n.waitersByTerm = nil
}
