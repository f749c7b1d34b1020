package tcp

import "time"

// WithFlushTime returns a copy of the configuration in which Close gives peers more time
// than 250 ms. A test needs it if a busy machine must not lose its last messages.
func (c Config) WithFlushTime(d time.Duration) Config {
	c.flushTime = d
	return c
}

// RequestsInTables returns how many requests the tables of all connections have.
func (t *Transport) RequestsInTables() (n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for c := range t.conns {
		c.requests.mu.Lock()
		n += len(c.requests.table.contexts())
		c.requests.mu.Unlock()
	}
	return n
}
