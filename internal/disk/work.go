package disk

import (
	"fmt"
	"sync"
	"time"
)

// MaxStall is how long background work may wait for a disk before that is a problem.
const MaxStall = time.Minute

// maxWriteStall is like MaxStall for a write for which callers wait.
const maxWriteStall = 5 * time.Second

// Work notices a step of work that does not end. The zero value is idle. Work is safe for
// concurrent use.
type Work struct {
	mu    sync.Mutex
	since time.Time // zero while idle
}

// Step begins a step, and ends the one before.
func (w *Work) Step() { w.set(time.Now()) }

// End ends the last step.
func (w *Work) End() { w.set(time.Time{}) }

func (w *Work) set(since time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.since = since
}

// Stalled returns an error if the present step has taken longer than MaxStall. what names the work.
func (w *Work) Stalled(what string) error { return w.checkStep(what, MaxStall) }

// WriteStalled is like Stalled for a write for which callers wait. Its limit is 5 s.
func (w *Work) WriteStalled(what string) error { return w.checkStep(what, maxWriteStall) }

func (w *Work) checkStep(what string, limit time.Duration) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.since.IsZero() || time.Since(w.since) <= limit {
		return nil
	}
	return fmt.Errorf("%s has made no progress for %v", what, time.Since(w.since).Round(time.Second))
}
