package peer

import (
	"context"
	"time"
)

// A command, its result or the answer to a query may be large, and the caller does not know the size
// of a response. So these requests get transferFactor times the usual timeout, up to maxTransferTimeout.
const (
	transferFactor     = 3
	maxTransferTimeout = 12 * time.Second
)

type smallBodiesKey struct{}

// WithSmallBodies marks the proposals and queries of a context as small in both directions, so that
// they get no more time than other requests.
func WithSmallBodies(ctx context.Context) context.Context {
	return context.WithValue(ctx, smallBodiesKey{}, true)
}

// transferTimeout returns the timeout of a request whose bodies may be large.
func transferTimeout(ctx context.Context, usual time.Duration) time.Duration {
	if ctx.Value(smallBodiesKey{}) != nil {
		return usual
	}
	return max(usual, min(transferFactor*usual, maxTransferTimeout))
}

// attemptTimeout is like transferTimeout for a request that is repeated after a timeout. A near
// deadline shortens it, so that there is time to repeat a lost request.
func attemptTimeout(ctx context.Context, usual time.Duration, timeouts int) time.Duration {
	timeout := transferTimeout(ctx, usual)
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/4)
	}
	return max(timeout, longerTimeout(usual, timeouts))
}
