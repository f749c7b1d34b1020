package group

// places says where NeedsBefore has last found a needed message. Each use checks the message that is
// there now, so any values are right, and nothing resets them.
type places struct {
	offset    uint64 // in the window
	key       uint64 // of a backlog
	inBacklog int    // the index in that backlog; the message has since moved towards the front
	inDelayed int
}

// NeedsBefore reports whether FirstNeededOffset is below an offset. It searches only if the message
// that it has found last is no longer needed, so repeated calls cost the same with any backlog.
func (s *State) NeedsBefore(offset uint64) bool {
	return s.next < offset || s.stillNeedsBefore(offset) || s.searchBefore(offset)
}

// stillNeedsBefore looks only at the places of earlier searches.
func (s *State) stillNeedsBefore(offset uint64) bool {
	if it := s.items[s.found.offset]; it != nil && it.needsBefore(offset) {
		return true
	}
	if i := s.found.inDelayed; i < len(s.waiting.delayed) && s.waiting.delayed[i].offset < offset {
		return true
	}
	backlog := s.waiting.backlogs[s.found.key]
	return s.findInBacklog(backlog[:min(s.found.inBacklog+1, len(backlog))], offset)
}

// searchBefore begins with the messages that the group will settle last, so that the next search
// comes late.
func (s *State) searchBefore(offset uint64) bool {
	for key, backlog := range s.waiting.backlogs { // any order: each result has the same effect
		if s.findInBacklog(backlog, offset) {
			s.found.key = key
			return true
		}
	}
	if i := s.waiting.delayed.lastDueBefore(offset); i >= 0 {
		s.found.inDelayed = i
		return true
	}
	for _, it := range s.items { // any order: each result has the same effect
		if it.needsBefore(offset) {
			s.found.offset = it.Offset
			return true
		}
	}
	return false
}

// findInBacklog notes the last message of a backlog that is before an offset, and reports whether
// there is one. A backlog is not sorted, because a delayed message joins it when it is due.
func (s *State) findInBacklog(backlog []uint64, offset uint64) bool {
	for i := len(backlog) - 1; i >= 0; i-- {
		if backlog[i] < offset {
			s.found.inBacklog = i
			return true
		}
	}
	s.found.inBacklog = 0
	return false
}

// lastDueBefore returns the index of the message that is due last among those before an offset, or -1.
func (q delayQueue) lastDueBefore(offset uint64) int {
	last := -1
	for i, m := range q {
		if m.offset < offset && (last < 0 || q.Less(last, i)) {
			last = i
		}
	}
	return last
}

// needsBefore reports whether the message is read from the topic, before an offset.
func (it *item) needsBefore(offset uint64) bool { return it.Letter == 0 && it.Offset < offset }
