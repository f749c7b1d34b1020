package lb

import (
	"cmp"
	"context"
	"errors"
)

// Do picks a backend, calls f with it, and reports the result to the Balancer. If the guard of one
// backend refuses the call, such as an open breaker, Do goes on with the next backend: see
// Failover in the package comment. It then calls f again, so f must pass all its guards
// before it sends anything.
//
// Do does not repeat calls that have failed: package retry does. That includes the error of a failed
// connection, because f may have made another call before. To get through a deploy, call Do inside
// retry.Do, with one Request.Tried for all attempts. Give f a timeout, so that a backend that hangs fails.
//
// The error is that of f, or ErrNoBackends. [Pick.Done] says which errors count as
// failures. Do uses ctx to tell whether the caller has cancelled the call.
func Do[T any](ctx context.Context, b *Balancer, r Request, f func(ctx context.Context, backend Backend) (T, error)) (T, error) {
	var refusal error
	for {
		pick, err := b.Pick(r)
		if err != nil {
			var zero T
			return zero, cmp.Or(refusal, err)
		}
		result, err := callBackend(ctx, &pick, f)
		goOn, err := r.failOver(ctx, pick.backend, err, false)
		if !goOn {
			return result, err
		}
		refusal = err
	}
}

// Run is Do for a function that returns only an error.
func Run(ctx context.Context, b *Balancer, r Request, f func(ctx context.Context, backend Backend) error) error {
	_, err := Do(ctx, b, r, func(ctx context.Context, backend Backend) (struct{}, error) { return struct{}{}, f(ctx, backend) })
	return err
}

// errDidNotReturn is the result of a function that panicked or called runtime.Goexit.
var errDidNotReturn = errors.New("lb: call did not return")

// callBackend calls f and ends the pick, even if f panics.
func callBackend[T any](ctx context.Context, pick *Pick, f func(ctx context.Context, backend Backend) (T, error)) (result T, err error) {
	if pick.tried != nil {
		attempt := &triedAttempt{tried: pick.tried, balancer: pick.backend.balancer}
		ctx = attempt.addTo(ctx)
	}
	err = errDidNotReturn
	defer func() { pick.end(ctx, err) }()
	return f(ctx, pick.Backend())
}
