package sim

import (
	"sync"
	"time"

	"github.com/parley-go/parley/internal/wait"
)

// A deadline limits the time for reading or writing. The zero value sets no limit.
// Guarded by World.mu.
type deadline struct {
	timer  *time.Timer // nil if there is no deadline, or it has passed
	passed bool
	signal wait.Change // announces that the deadline has passed
}

// set replaces the deadline. It locks mu, which guards d.
func (d *deadline) set(mu *sync.Mutex, at time.Time) {
	mu.Lock()
	defer mu.Unlock()
	if d.timer != nil {
		d.timer.Stop()
		d.timer = nil
	}
	d.passed = false
	if at.IsZero() {
		return
	}
	left := time.Until(at)
	if left <= 0 {
		d.passed = true
		d.signal.Announce()
		return
	}
	var timer *time.Timer
	timer = time.AfterFunc(left, func() {
		mu.Lock()
		defer mu.Unlock()
		if d.timer == timer { // else it was replaced while it fired
			d.timer, d.passed = nil, true
			d.signal.Announce()
		}
	})
	d.timer = timer
}
