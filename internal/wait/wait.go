// Package wait has the ways in which the goroutines of the library wait for each other.
package wait

import (
	"context"
	"time"

	"github.com/parley-go/parley/transport"
)

// Sleep waits for d. If ctx ends first, Sleep returns its error.
func Sleep(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return transport.ContextError(ctx)
	}
}

// Slept is like Sleep, for the condition of a loop. It returns false if ctx has ended,
// even if d has passed at the same time.
func Slept(ctx context.Context, d time.Duration) bool {
	return Sleep(ctx, d) == nil && ctx.Err() == nil
}

// Wake wakes the goroutine that receives from c, which has room for one value. It does not block.
func Wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// A Change wakes all goroutines that wait for some state to change. The lock of that state
// guards it. The zero value is ready to use.
type Change struct{ next chan struct{} }

// Next returns a channel that the next call of Announce closes.
func (c *Change) Next() <-chan struct{} {
	if c.next == nil {
		c.next = make(chan struct{})
	}
	return c.next
}

// Announce wakes the goroutines that wait.
func (c *Change) Announce() {
	if c.next != nil {
		close(c.next)
		c.next = nil
	}
}
