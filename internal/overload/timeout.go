package overload

import (
	"context"
	"time"
)

// An Attempt is a context with a timeout that its method Deadline does not report, because the
// timeout is stopped when the answer begins.
type Attempt interface {
	// Done is the method of context.Context.
	Done() <-chan struct{}
	// TimeLeft is like the function TimeLeft, and includes that timeout.
	TimeLeft() time.Duration
}

// AttemptKey is the key of an Attempt in its context.
type AttemptKey struct{}

// TimeLeft returns the time until ctx times out, which is at least 1 ns. It returns 0 if ctx has no timeout.
func TimeLeft(ctx context.Context) time.Duration {
	var left time.Duration
	// A context with another channel may be detached from the attempt, by context.WithoutCancel.
	if attempt, ok := ctx.Value(AttemptKey{}).(Attempt); ok && ctx.Done() == attempt.Done() {
		left = attempt.TimeLeft()
	}
	if deadline, ok := ctx.Deadline(); ok {
		return Shorten(left, deadline)
	}
	return left
}

// Shorten adds a deadline to a result of TimeLeft.
func Shorten(left time.Duration, deadline time.Time) time.Duration {
	until := max(1, time.Until(deadline))
	if left == 0 {
		return until
	}
	return min(left, until)
}
