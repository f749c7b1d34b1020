package lb

import (
	"context"
	"crypto/tls"
	"errors"

	"github.com/parley-go/parley/internal/callerror"
	"github.com/parley-go/parley/internal/httpwrap"
)

// Do picks a backend, calls f with it, and reports the result to the Balancer. If the guard of one
// backend refuses the call, such as an open breaker, Do goes on with the next backend. It returns the
// refusal only if all backends have refused.
//
// Do does not repeat calls that have failed: package retry does. That includes the error of a failed
// connection, because f may have made another call before.
//
// The error is that of f, or ErrNoBackends. [Pick.Done] says which errors count as
// failures. Do uses ctx to tell whether the caller has cancelled the call.
func Do[T any](ctx context.Context, b *Balancer, r Request, f func(ctx context.Context, backend Backend) (T, error)) (T, error) {
	var refusal error
	for {
		pick, err := b.Pick(r)
		if err != nil {
			var zero T
			if refusal != nil {
				err = refusal
			}
			return zero, err
		}
		result, err := callBackend(ctx, &pick, f)
		if !callerror.IsRejected(err) || !isRefusal(ctx, err) {
			return result, b.allowFailover(r, err)
		}
		refusal = err
		r.refusedBy(pick.backend, err)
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
	err = errDidNotReturn
	defer func() { pick.end(ctx, err) }()
	return f(ctx, pick.Backend())
}

// isRefusal reports whether there was no connection, or a guard on the caller's side has refused the
// call. Another backend may take the call then. A RequestError is no refusal, because the backend may
// have received a part of the request.
func isRefusal(ctx context.Context, err error) bool {
	if err == nil || ctx.Err() != nil || !callerror.SafeToRepeat(err) {
		return false
	}
	_, invalid := callerror.Find[*httpwrap.RequestError](err)
	return !invalid
}

// allowFailover tells package retry that an invalid certificate is not the final result, if there
// is another backend for the request.
func (b *Balancer) allowFailover(r Request, err error) error {
	if _, ok := callerror.Find[*tls.CertificateVerificationError](err); !ok {
		return err
	}
	if r.Tried != nil && r.Tried.hasUntried.Load() || r.Tried == nil && b.Stats().Backends > 1 {
		return callerror.OfOneBackend(err)
	}
	return err
}
