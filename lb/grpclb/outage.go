package grpclb

import (
	"context"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/connectivity"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/internal/callerror"
	"github.com/parley-go/parley/lb"
)

// An outageFilter keeps the failures of one server from opening the breaker of the whole service.
// They often come in a row, because a failure is faster than a success and timeouts come late.
type outageFilter struct {
	mu      sync.Mutex
	first   string // the server of the first failure since the last success
	several bool   // another server has failed as well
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

// watch returns the context for a call, and a function that converts the call's result for g.
func (f *outageFilter) watch(ctx context.Context, g breaker.Guard) (context.Context, func(error) error) {
	if _, ok := g.(*breaker.Breaker); !ok {
		return ctx, func(err error) error { return err }
	}
	chosen := new(atomic.Pointer[route])
	return context.WithValue(ctx, routeKey{}, chosen), func(err error) error {
		switch callerror.Of(ctx, err) {
		case callerror.None:
			f.recordSuccess()
		case callerror.Rejected, callerror.Canceled:
		default:
			if r := chosen.Load(); r != nil && f.recordFailure(r.server) && r.hasAlternative() {
				return callerror.Reject(err)
			}
		}
		return err
	}
}

func (f *outageFilter) recordSuccess() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.first, f.several = "", false
}

// recordFailure reports whether this server, and no other, had failed since the last success.
func (f *outageFilter) recordFailure(server string) (repeated bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.first == "" {
		f.first = server
		return false
	}
	f.several = f.several || server != f.first
	return !f.several
}

// hasAlternative reports whether another server can take calls.
func (r *route) hasAlternative() bool {
	for b := range r.picker.conn.balancer.Backends() {
		if b.Name != r.server && b.State == lb.Available && r.picker.servers[b.Name].ConnectivityState == connectivity.Ready {
			return true
		}
	}
	return false
}
