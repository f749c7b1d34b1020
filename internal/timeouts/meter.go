// Package timeouts counts the writes of a store that time out, so that its status can report an
// overload. It never delays or refuses a call.
package timeouts

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

const (
	period      = 5 * time.Second
	minTimeouts = 10               // in a period
	minDuration = 20 * time.Second // a shorter overload is a burst
	// maxIdle is how long an overloaded store may finish no work. It is long, because batches grow
	// with the backlog.
	maxIdle = 5 * time.Minute
)

// A Meter reports an overload if a quarter of the writes have timed out in each period for
// minDuration, although the store has finished work meanwhile. Timeouts without such progress are an
// outage. The zero value is ready. A Meter is safe for concurrent use, and takes no lock while no
// write times out.
type Meter struct {
	counting atomic.Bool // from a timeout until a period has too few of them

	mu            sync.Mutex
	began         time.Time     // of the first period
	duration      time.Duration // of the periods that have ended
	current, last counts
	progressed    time.Time // zero if the store has finished no work
}

// counts are the events of one period.
type counts struct{ successes, timeouts, progress int }

// A Write is a write that has begun. The zero value counts nothing.
type Write struct{ meter *Meter }

// Begin begins a write. If ctx has already ended, the write does not count, because its failure says
// nothing about the store.
func (m *Meter) Begin(ctx context.Context) Write {
	if ctx.Err() != nil {
		return Write{}
	}
	return Write{m}
}

// End counts the write by its result. A cancellation is a timeout, because an HTTP server sees the
// timeout of its client as one. Other errors do not count.
func (w Write) End(err error) {
	switch m := w.meter; {
	case m == nil:
	case err == nil:
		m.addIfCounting(&m.current.successes)
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		m.recordTimeout()
	}
}

func (m *Meter) recordTimeout() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.endPeriods()
	if !m.counting.Load() {
		m.began, m.duration, m.progressed = time.Now(), 0, time.Time{}
		m.current = counts{}
		m.counting.Store(true)
	}
	m.current.timeouts++
}

// RecordProgress notes that the store has finished work, even if no caller waits for it any more.
func (m *Meter) RecordProgress() { m.addIfCounting(&m.current.progress) }

func (m *Meter) addIfCounting(counter *int) {
	if !m.counting.Load() {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.endPeriods()
	*counter++
}

// endPeriods judges the periods that have passed. The caller holds mu.
func (m *Meter) endPeriods() {
	for m.counting.Load() && time.Since(m.began) >= m.duration+period {
		// The first and the latest period prove no progress, because an outage can begin or end in them.
		if m.duration > period && m.last.progress+m.last.successes > 0 {
			m.progressed = m.began.Add(m.duration)
		}
		m.last, m.current = m.current, counts{}
		m.duration += period
		m.counting.Store(m.last.timeouts >= minTimeouts && 3*m.last.timeouts >= m.last.successes)
	}
}

// Reason describes the overload for an operator. It is empty if there is none.
func (m *Meter) Reason() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.endPeriods()
	if !m.counting.Load() || m.duration < minDuration || time.Since(m.progressed) > maxIdle {
		return ""
	}
	return fmt.Sprintf("writes have been timing out for %v, %d of %d in the last %v",
		m.duration, m.last.timeouts, m.last.timeouts+m.last.successes, period)
}
