package group

// This file is for a caller that keeps no journal, and runs in the process of its only consumer.

// ForgetChanges is like Changes, but makes no record.
func (s *State) ForgetChanges() {
	for _, it := range s.changed {
		it.changed = false
	}
	clear(s.changed)
	s.savedCounters, s.changed = s.counters, s.changed[:0]
	s.addedLetters, s.removedLetters, s.steps = nil, nil, nil
}

// IsLeased reports whether a consumer has the message with an offset.
func (s *State) IsLeased(offset uint64) bool {
	it := s.items[offset]
	return it != nil && it.phase == leased
}
