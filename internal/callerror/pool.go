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
