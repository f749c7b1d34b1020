package table

import (
	"sync"
	"time"
)

// A clock measures the monotonic time in which this node has known a leader. Without one, no caller can renew
// a row. It runs on followers too, so that each later leader leaves out an outage. The zero value is stopped.
type clock struct {
	mu      sync.Mutex
	earlier time.Duration // up to since
	since   time.Time     // zero while it is stopped
}

func (c *clock) read() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.since.IsZero() {
		return c.earlier
	}
	return c.earlier + time.Since(c.since)
}

func (c *clock) setRunning(running bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case running && c.since.IsZero():
		c.since = time.Now()
	case !running && !c.since.IsZero():
		c.earlier, c.since = c.earlier+time.Since(c.since), time.Time{}
	}
}
