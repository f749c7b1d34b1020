package disk

import (
	"cmp"
	"errors"
	"fmt"
	"sync"
	"syscall"
	"time"
)

// Failure returns what the results of a method DiskSpace say against a storage, or nil. The error
// matches syscall.ENOSPC if the disk is full.
func Failure(free, total uint64, err error) error {
	switch {
	case errors.Is(err, errors.ErrUnsupported):
		return nil
	case err != nil:
		return err
	case IsFull(free, total):
		return fmt.Errorf("the disk is full: %w", syscall.ENOSPC)
	}
	return nil
}

// probeWait is how long after the start of a measurement a Probe stops waiting for it.
const probeWait = 100 * time.Millisecond

// A Probe measures a storage for a status, which must answer even if the disk hangs. Concurrent
// callers share one measurement. The zero value is ready, and is safe for concurrent use.
type Probe struct {
	work Work

	mu       sync.Mutex
	done     chan struct{} // of the running measurement, or nil
	deadline time.Time
	last     error
	slow     bool // the last measurement has taken longer than probeWait
	closed   bool
}

// Failure is like the function Failure for the method DiskSpace of a storage, which is optional. If
// the disk is slow, it returns the result of the measurement before.
func (p *Probe) Failure(storage any) error {
	measured, ok := storage.(measurable)
	if !ok {
		return nil
	}
	done, deadline := p.join(measured)
	timeout := time.NewTimer(time.Until(deadline))
	defer timeout.Stop()
	select {
	case <-done:
	case <-timeout.C:
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return cmp.Or(p.work.Stalled("the measurement of the disk"), p.last)
}

// join returns the end and the deadline of the running measurement, and starts one if there is none.
func (p *Probe) join(storage measurable) (done <-chan struct{}, deadline time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.done == nil && !p.closed {
		p.done, p.deadline = make(chan struct{}), time.Now().Add(probeWait)
		p.work.Step()
		go p.measure(storage)
	}
	if p.slow || p.closed {
		return p.done, time.Time{}
	}
	return p.done, p.deadline
}

func (p *Probe) measure(storage measurable) {
	err := Failure(storage.DiskSpace())
	p.mu.Lock()
	defer p.mu.Unlock()
	p.work.End()
	close(p.done)
	p.done, p.last = nil, err
	p.slow = time.Now().After(p.deadline)
}

// closeWait is how long Close waits for a measurement that hangs.
const closeWait = time.Second

// Close prevents further measurements, and waits for the running one unless it hangs.
func (p *Probe) Close() {
	p.mu.Lock()
	p.closed = true
	done := p.done
	p.mu.Unlock()
	if done == nil {
		return
	}
	select {
	case <-done:
	case <-time.After(closeWait):
	}
}
