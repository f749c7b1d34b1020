package grpclb

import (
	"context"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/connectivity"

	"github.com/parley-go/parley/internal/callerror"
	"github.com/parley-go/parley/lb"
)

// An outageFilter keeps the failures of some servers from opening the breaker of the whole service.
// They often come in a row, because a failure is faster than a success and timeouts come late.
type outageFilter struct {
	mu     sync.Mutex
	failed map[string]bool // the servers that have failed since the last success
}

// A route tells an interceptor which server the picker has chosen for a call.
type route struct {
	picker *picker
	server string
}

// routeKey is the key of an *atomic.Pointer[route] in the context of a call.
type routeKey struct{}

func setRoute(ctx context.Context, p *picker, server string) {
	if chosen, ok := ctx.Value(routeKey{}).(*atomic.Pointer[route]); ok {
		chosen.Store(&route{p, server})
	}
}

// A retryAfterFailure is an attempt that has begun after its request had failed on a server.
type retryAfterFailure struct {
	chosen  *atomic.Pointer[route]
	excused atomic.Bool
}

// ExcuseFailure implements callerror.Attempt. A call without a route has not used the balancer.
func (r *retryAfterFailure) ExcuseFailure() bool {
	return r.chosen.Load() != nil && !r.excused.Swap(true)
}

// watch returns the context for a call, and a function that converts its result for the guard.
func (f *outageFilter) watch(ctx context.Context) (context.Context, func(error) error) {
	chosen := new(atomic.Pointer[route])
	// The balancer learns of a failure before the guard does, so ask before the call.
	if pool, ok := ctx.Value(callerror.PoolKey{}).(callerror.Pool); ok && pool.ExcusesRetry() {
		ctx = context.WithValue(ctx, callerror.FailoverKey{}, &retryAfterFailure{chosen: chosen})
	}
	return context.WithValue(ctx, routeKey{}, chosen), func(err error) error {
		switch callerror.Of(ctx, err) {
		case callerror.None:
			f.recordSuccess()
		case callerror.Rejected, callerror.Canceled:
		default:
			r := chosen.Load()
			if r == nil {
				return err
			}
			return f.recordFailure(r, err)
		}
		return err
	}
}

func (f *outageFilter) recordSuccess() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.failed = nil
}

// recordFailure returns err. It marks err as repeated if it follows another failure, while a server
// that has not failed can take calls.
func (f *outageFilter) recordFailure(r *route, err error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.failed == nil {
		f.failed = map[string]bool{r.server: true}
		return err
	}
	f.failed[r.server] = true
	if !r.picker.hasAlternativeTo(f.failed) {
		return err
	}
	return callerror.RepeatedFailure(err, len(f.failed) == 1)
}

// hasAlternativeTo reports whether another server can take calls. A server without a share, such as
// one in another zone, replaces only a single server. It gets no calls, so it would hide an outage.
func (p *picker) hasAlternativeTo(failed map[string]bool) bool {
	for b := range p.conn.balancer.Backends() {
		isReady := b.State == lb.Available && p.servers[b.Name].ConnectivityState == connectivity.Ready
		if isReady && !failed[b.Name] && (b.Share > 0 || len(failed) == 1) {
			return true
		}
	}
	return false
}
