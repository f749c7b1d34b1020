package retry

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/parley-go/parley/internal/overload"
)

// errAttemptTimeout is the cause of the context of an attempt that exceeded
// AttemptTimeout.
var errAttemptTimeout = errors.New("retry: attempt exceeded AttemptTimeout")

// An attemptContext is the context of an attempt whose result may outlive it. Unlike that of
// context.WithTimeout, its timeout can be stopped. After the timeout, Err returns
// DeadlineExceeded, so that a breaker counts a failure and not a cancellation by the caller.
type attemptContext struct {
	parent      context.Context
	own         context.Context
	cancelCause context.CancelCauseFunc
	timer       *time.Timer               // nil without a timeout
	end         time.Time                 // when timer fires
	stopped     atomic.Bool               // stopTimeout was called
	deadline    atomic.Pointer[time.Time] // nil if Deadline does not report the timeout
	state       atomic.Int32
}

// The states of an attemptContext.
const (
	unwatched int32 = iota // Done has not been called
	watched                // Done has returned the channel of own
	forwarded              // all methods ask the parent
)

// newAttemptContext returns a context that ends after the timeout, unless stopTimeout is
// called before. A timeout of 0 means that there is none.
func newAttemptContext(parent context.Context, timeout time.Duration) *attemptContext {
	c := &attemptContext{parent: parent}
	c.own, c.cancelCause = context.WithCancelCause(parent)
	if timeout > 0 {
		c.end = time.Now().Add(timeout)
		c.timer = time.AfterFunc(timeout, func() { c.cancelCause(errAttemptTimeout) })
	}
	return c
}

// reportDeadline makes Deadline return deadline until the timeout is stopped.
func (c *attemptContext) reportDeadline(deadline time.Time) { c.deadline.Store(&deadline) }

// stopTimeout stops the timeout. Like Timer.Stop, it returns false if it is too late.
func (c *attemptContext) stopTimeout() bool {
	c.deadline.Store(nil)
	c.stopped.Store(true)
	return c.timer == nil || c.timer.Stop()
}

func (c *attemptContext) cancel() {
	c.stopTimeout()
	c.cancelCause(nil)
}

// endWithParent says that nothing will call cancel. If nothing waits for the context either,
// the parent need not keep it in memory.
func (c *attemptContext) endWithParent() {
	if c.state.CompareAndSwap(unwatched, forwarded) {
		c.cancel()
	}
}

// watch returns the context to wait for.
func (c *attemptContext) watch() context.Context {
	c.state.CompareAndSwap(unwatched, watched)
	if c.state.Load() == forwarded {
		return c.parent
	}
	return c.own
}

// Done implements context.Context.
func (c *attemptContext) Done() <-chan struct{} { return c.watch().Done() }

// AfterFunc lets package context derive contexts without a goroutine for each.
func (c *attemptContext) AfterFunc(f func()) (stop func() bool) {
	return context.AfterFunc(c.watch(), f)
}

// Deadline implements context.Context.
func (c *attemptContext) Deadline() (time.Time, bool) {
	deadline, ok := c.parent.Deadline()
	if own := c.deadline.Load(); own != nil && (!ok || own.Before(deadline)) {
		return *own, true
	}
	return deadline, ok
}

// String keeps package fmt from reading fields that other goroutines change.
func (c *attemptContext) String() string { return "retry.attemptContext" }

// TimeLeft implements overload.Attempt.
func (c *attemptContext) TimeLeft() time.Duration {
	return overload.Shorten(overload.TimeLeft(c.parent), c.end)
}

// Err implements context.Context.
func (c *attemptContext) Err() error {
	switch err := c.own.Err(); {
	case c.state.Load() == forwarded:
		return c.parent.Err()
	case err != nil && context.Cause(c.own) == errAttemptTimeout:
		return context.DeadlineExceeded
	default:
		return err
	}
}

// Value asks the parent if there is a timeout. Otherwise package context would attach derived
// contexts to own, and they would report Canceled after the timeout.
func (c *attemptContext) Value(key any) any {
	if key == (overload.AttemptKey{}) && c.timer != nil && !c.stopped.Load() {
		return c
	}
	if c.timer != nil || c.state.Load() == forwarded {
		return c.parent.Value(key)
	}
	return c.own.Value(key)
}
