package breaker

import (
	"time"

	"github.com/parley-go/parley/internal/overload"
)

// A waiter is a call that waits for a Bulkhead or an Adaptive. It gets one answer: nil
// if the call may run, or the error that rejects it.
type waiter struct {
	arrival uint64     // grows with each waiter of the same guard
	answer  chan error // has room for the answer, so that sending it never blocks

	queuedAt int64         // when the call arrived, on the clock of the guard
	timeout  time.Duration // the time that it had left then; 0 without a deadline
	start    int64         // when the call was let in; valid after the answer

	weight   int            // for a Bulkhead, like the field below
	overload *overloadWatch // that of its priority

	caller  *caller       // for an Adaptive, like the field below
	maxWait time.Duration // how long the call may wait

	queue      *queue // nil after remove
	prev, next *waiter
}

// callAt describes the waiter for the rule of a lasting overload.
func (w *waiter) callAt(now int64) overload.Call {
	return overload.Call{Timeout: w.timeout, Wait: time.Duration(now - w.queuedAt)}
}

// A queue is a linked list of waiters in the order of their arrival, from which any
// waiter can be removed in constant time.
type queue struct {
	first, last *waiter
	length      int
}

func (q *queue) push(w *waiter) {
	w.queue, w.prev = q, q.last
	if q.last == nil {
		q.first = w
	} else {
		q.last.next = w
	}
	q.last = w
	q.length++
}

// remove takes the waiter out of its queue. It returns false if the waiter has been
// removed before.
func (w *waiter) remove() bool {
	q := w.queue
	if q == nil {
		return false
	}
	if w.prev == nil {
		q.first = w.next
	} else {
		w.prev.next = w.next
	}
	if w.next == nil {
		q.last = w.prev
	} else {
		w.next.prev = w.prev
	}
	w.queue, w.prev, w.next = nil, nil, nil
	q.length--
	return true
}
