package tcp

import "time"

// repeat calls step at each multiple of interval from now, until the connection ends. It needs no
// goroutine between the steps. Steps never overlap: like a time.Ticker, it leaves out those that a
// slow step or a suspended process has missed. The caller holds mu.
//
// Each timer counts in Transport.running, so that Close waits for a step that has begun. The count
// ends in stopTimers if the timer is waiting, and otherwise after the step.
func (c *conn) repeat(interval time.Duration, step func()) {
	start := time.Now()
	var timer *time.Timer // guarded by mu
	scheduleNext := func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.err != nil {
			c.t.running.Done()
			return
		}
		timer.Reset(interval - time.Since(start)%interval)
	}
	c.t.running.Add(1)
	timer = time.AfterFunc(interval, func() {
		defer scheduleNext() // also if a callback of the user ends the goroutine
		step()
	})
	c.timers = append(c.timers, timer)
}

// stopTimers stops the timers of repeat. The caller holds mu, and has set err.
func (c *conn) stopTimers() {
	for _, timer := range c.timers {
		wasWaiting := timer.Stop()
		if wasWaiting {
			c.t.running.Done()
		}
	}
}
