package group

// This file is for a caller that takes a group over from another process or format.

import (
	"container/heap"
	"slices"
)

// Find returns the message of the window that has an offset.
func (s *State) Find(offset uint64) (m Message, ok bool) {
	if it := s.items[offset]; it != nil {
		return it.Message, true
	}
	return m, false
}

// HasLeases reports whether a consumer has any message.
func (s *State) HasLeases(consumer uint64) bool {
	c := s.consumers[consumer]
	return c != nil && len(c.leases) > 0
}

// LimitLeases makes the leases of a consumer end at a time or earlier, unless it renews them.
func (s *State) LimitLeases(consumer uint64, end int64) {
	if !s.HasLeases(consumer) {
		return
	}
	for _, it := range bySequence(s.consumers[consumer].leases) {
		it.due = min(it.due, end)
		heap.Fix(&s.timers, it.heapIndex)
	}
}

// Hold makes a ready message wait as if it had failed in a delivery.
func (s *State) Hold(now int64, offset uint64, duration int64, delivery int) {
	if it := s.items[offset]; it != nil && it.phase == ready {
		it.Deliveries, it.duration, it.due = delivery, duration, now+duration
		s.move(it, retrying)
	}
}

// NeededLetters returns the numbers of the dead and the redelivered letters, in order.
func (s *State) NeededLetters() []uint64 {
	letters := slices.Concat(s.letters, s.redelivered)
	slices.Sort(letters)
	return letters
}
