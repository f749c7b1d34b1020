//go:build linux

package network

import (
	"slices"
	"sync"
	"time"
)

// A history has calls in the order in which they have ended.
type history struct {
	mu    sync.Mutex
	calls []endedCall
}

type endedCall struct {
	began, ended time.Time
	failed       bool
}

// recorded returns an operation that runs op, and adds it to the history. It is safe for concurrent use.
func (h *history) recorded(op operation) operation {
	return func() error {
		began := time.Now()
		err := op()
		h.mu.Lock()
		defer h.mu.Unlock()
		h.calls = append(h.calls, endedCall{began, time.Now(), err != nil})
		return err
	}
}

// between returns the successes a second and the sorted latencies of the calls that have ended in a period.
// A failure takes at least the timeout. All callers must have stopped.
//
// Calls end in bursts, one for each round trip, so a fixed period could catch one burst more or less.
// Each end of the period therefore moves to the next end of a call.
func (h *history) between(from, until time.Time, timeout time.Duration) (rate float64, latencies []time.Duration) {
	first, last := h.nextToEnd(from), h.nextToEnd(until)
	successes := 0
	for _, c := range h.calls[first:last] {
		latency := c.ended.Sub(c.began)
		if c.failed {
			latency = max(latency, timeout)
		} else {
			successes++
		}
		latencies = append(latencies, latency)
	}
	slices.Sort(latencies)
	return float64(successes) / h.calls[last].ended.Sub(h.calls[first].ended).Seconds(), latencies
}

// nextToEnd returns the index of the first call that has ended at a moment or later, or else of the last call.
func (h *history) nextToEnd(moment time.Time) int {
	i, _ := slices.BinarySearchFunc(h.calls, moment, func(c endedCall, t time.Time) int { return c.ended.Compare(t) })
	return min(i, len(h.calls)-1)
}
