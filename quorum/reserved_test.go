package quorum

// ReservationsOf returns how many dots a node has reserved for a key.
func ReservationsOf(s *Siblings, key string) int {
	s.dots.mu.Lock()
	defer s.dots.mu.Unlock()
	if reserved := s.dots.reserved[key]; reserved != nil {
		return len(reserved.list)
	}
	return 0
}
