package callerror

import "context"

// A Pool is the backends among which a balancer chooses for the attempts of one call.
type Pool interface {
	// HasUntried reports whether a backend is left that has had no attempt.
	HasUntried() bool
}

// PoolKey is the key of a call's Pool in its context.
type PoolKey struct{}

// CanFailOver reports whether the next attempt of a call would go to another backend.
func CanFailOver(ctx context.Context) bool {
	pool, ok := ctx.Value(PoolKey{}).(Pool)
	return ok && pool.HasUntried()
}

// A Failover is a call that a balancer makes because it could not connect to another backend.
type Failover interface {
	// IsConnecting reports whether the call is known to wait for its connection.
	IsConnecting() bool
}

// FailoverKey is the key of a Failover in its context.
type FailoverKey struct{}

// IsUnconnectedFailover reports whether a call that failed for this reason was a Failover that got
// no connection either.
func IsUnconnectedFailover(ctx context.Context, reason Reason) bool {
	if reason != NotSent && reason != TimedOut {
		return false
	}
	failover, ok := ctx.Value(FailoverKey{}).(Failover)
	return ok && (reason == NotSent || failover.IsConnecting())
}
