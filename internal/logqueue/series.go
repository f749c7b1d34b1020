package logqueue

import (
	"sync"
	"time"
)

const (
	// A Series logs each of its first events, and ends after a pause.
	firstEvents = 8
	seriesPause = time.Hour
)

// A Series bounds the lines about an event that can repeat without end. The zero value is ready
// for use, and it is safe for concurrent use.
type Series struct {
	mu    sync.Mutex
	count uint64    // guarded by mu
	last  time.Time // guarded by mu
}

// Next counts an event. The first eight get a line, and then each whose count is a power of two.
// After an hour without events, the count begins again.
func (s *Series) Next() (count uint64, getsLine bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if now.Sub(s.last) >= seriesPause {
		s.count = 0
	}
	s.count, s.last = s.count+1, now
	return s.count, s.count <= firstEvents || s.count&(s.count-1) == 0
}
