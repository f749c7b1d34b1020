package tcp

import (
	"context"
	"sync"
	"time"
)

// A requestContext is the context of one handler. It allocates less than the contexts of
// package context: it makes a channel and a timer only if the handler calls Done. It is
// never reused, because the handler may keep it.
type requestContext struct {
	deadline time.Time // zero if there is none

	mu         sync.Mutex
	cause      error                   // set when the context ends
	stdContext context.Context         // made by Done; then it decides whether this context has ended
	cancel     context.CancelCauseFunc // cancels stdContext
	stop       context.CancelFunc      // stops the timer of stdContext; nil if there is none
}

// Deadline returns the deadline of the caller.
func (c *requestContext) Deadline() (time.Time, bool) { return c.deadline, !c.deadline.IsZero() }

// Done returns a channel that is closed when the context ends.
func (c *requestContext) Done() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stdContext == nil {
		c.makeStdContext()
	}
	return c.stdContext.Done()
}

// Err returns nil until the context ends.
func (c *requestContext) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stdContext != nil {
		return c.stdContext.Err()
	}
	if c.cause == nil && !c.deadline.IsZero() && !time.Now().Before(c.deadline) {
		c.cause = context.DeadlineExceeded
	}
	switch c.cause {
	case nil, context.DeadlineExceeded:
		return c.cause
	}
	return context.Canceled
}

// Value returns nil for the keys of users. Package context calls Value with a private key
// to find the standard context inside this one. It attaches derived contexts there, which
// saves a goroutine for each of them.
func (c *requestContext) Value(key any) any {
	c.mu.Lock()
	stdContext := c.stdContext
	c.mu.Unlock()
	if stdContext == nil {
		return nil
	}
	return stdContext.Value(key)
}

// String keeps package fmt from reading fields that other goroutines change.
func (c *requestContext) String() string { return "tcp.requestContext" }

// end ends the context and reports whether it had ended before.
func (c *requestContext) end(cause error) (endedBefore bool) {
	c.mu.Lock()
	endedBefore = c.endedLocked()
	if c.cause == nil {
		c.cause = cause
	}
	cancel, stop := c.cancel, c.stop
	c.mu.Unlock()
	if cancel != nil {
		cancel(cause) // without mu, because it may run code of the user
	}
	if stop != nil {
		stop()
	}
	return endedBefore
}

// ended reports whether the context has ended. It does not read the clock, so a deadline
// counts only when Err or the timer has noticed it.
func (c *requestContext) ended() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.endedLocked()
}

func (c *requestContext) endedLocked() bool {
	return c.cause != nil || c.stdContext != nil && c.stdContext.Err() != nil
}

// makeStdContext sets stdContext. The caller holds mu.
func (c *requestContext) makeStdContext() {
	base := context.Background()
	if !c.deadline.IsZero() && (c.cause == nil || c.cause == context.DeadlineExceeded) {
		base, c.stop = context.WithDeadline(base, c.deadline)
	}
	c.stdContext, c.cancel = context.WithCancelCause(base)
	if c.cause != nil {
		c.cancel(c.cause)
	}
}
