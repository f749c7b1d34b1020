package event

import "time"

// A Key decides the order of events in a Queue: by time, then by Tie, then by Seq. It does
// not depend on when the event was pushed, so that the order of the calls of Push has no
// influence.
type Key struct {
	At  time.Duration // virtual time since the start
	Tie uint64        // a random number of the event's lane
	Seq uint64        // the event's number in its lane
}

func (k Key) less(other Key) bool {
	if k.At != other.At {
		return k.At < other.At
	}
	if k.Tie != other.Tie {
		return k.Tie < other.Tie
	}
	return k.Seq < other.Seq
}

// A Queue is a priority queue of events, ordered by their keys. Push and Pop take O(log n)
// time and do not allocate once the queue has grown. The zero value is an empty queue. It is
// not safe for concurrent use.
type Queue[E any] struct {
	heap   []heapItem // each item has four children
	events []E        // stay in their slots while the heap moves the keys
	free   []uint32   // slots of events that are not in use
}

type heapItem struct {
	Key
	slot uint32
}

// Len returns the number of events.
func (q *Queue[E]) Len() int { return len(q.heap) }

// First returns the key of the first event. It returns false if the queue is empty.
func (q *Queue[E]) First() (k Key, ok bool) {
	if len(q.heap) == 0 {
		return Key{}, false
	}
	return q.heap[0].Key, true
}

// Push adds an event and returns a pointer to it. The event is zero. The caller sets it
// before the next call of Push.
func (q *Queue[E]) Push(k Key) *E {
	var slot uint32
	if n := len(q.free); n > 0 {
		slot = q.free[n-1]
		q.free = q.free[:n-1]
	} else {
		slot = uint32(len(q.events))
		var zero E
		q.events = append(q.events, zero)
	}
	q.heap = append(q.heap, heapItem{})
	i := len(q.heap) - 1
	for i > 0 {
		parent := (i - 1) / 4
		if !k.less(q.heap[parent].Key) {
			break
		}
		q.heap[i] = q.heap[parent]
		i = parent
	}
	q.heap[i] = heapItem{k, slot}
	return &q.events[slot]
}

// Pop removes the first event and returns its key and a pointer to it. The caller reads the
// event and sets it to zero before the next call of Push. The queue must not be empty.
func (q *Queue[E]) Pop() (Key, *E) {
	first := q.heap[0]
	n := len(q.heap) - 1
	last := q.heap[n]
	q.heap = q.heap[:n]
	if n > 0 {
		q.siftDown(last)
	}
	q.free = append(q.free, first.slot)
	return first.Key, &q.events[first.slot]
}

// siftDown puts an item in the place of the first one, and moves it down to where it belongs.
func (q *Queue[E]) siftDown(item heapItem) {
	h := q.heap
	i := 0
	for {
		child := 4*i + 1
		if child >= len(h) {
			break
		}
		first := child
		for c := child + 1; c < min(child+4, len(h)); c++ {
			if h[c].less(h[first].Key) {
				first = c
			}
		}
		if !h[first].less(item.Key) {
			break
		}
		h[i] = h[first]
		i = first
	}
	h[i] = item
}
