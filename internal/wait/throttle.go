package wait

import (
	"sync/atomic"
	"time"
)

// A Throttle limits a repeated warning to one a minute. The zero value is ready, and safe for
// concurrent use.
type Throttle struct{ last atomic.Pointer[time.Time] }

// Allow reports whether the caller may log a warning now.
func (t *Throttle) Allow() bool {
	now := time.Now()
	last := t.last.Load()
	if last != nil && now.Sub(*last) < time.Minute {
		return false
	}
	return t.last.CompareAndSwap(last, &now)
}
