package grpclb

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/connectivity"

	"github.com/parley-go/parley/internal/callerror"
	"github.com/parley-go/parley/internal/rng"
	"github.com/parley-go/parley/lb"
)

type hashKey struct{}

// WithHashKey returns a context for calls that go to the same server as others with the same key. Use
// it with the policies lb.ConsistentHash and lb.Maglev.
func WithHashKey(ctx context.Context, key string) context.Context {
	return context.WithValue(ctx, hashKey{}, key)
}

// A server is the state of the connection to one backend.
type server struct {
	balancer.State
	priority int
	// connectingSince is zero unless the server is connecting and has not failed before.
	connectingSince time.Time
}

// pick returns the connection to the server if it is ready.
func (s server) pick(info balancer.PickInfo) (result balancer.PickResult, ok bool) {
	if s.ConnectivityState != connectivity.Ready {
		return result, false
	}
	result, err := s.Picker.Pick(info)
	if wrapper, ok := result.SubConn.(*subConn); ok {
		result.SubConn = wrapper.SubConn
	}
	return result, err == nil
}

// A picker picks the server for each attempt of a call.
type picker struct {
	conn    *clientConn
	servers map[string]server // by the names of the backends

	// The best priorities of the servers in these states; noPriority if there is no such server.
	bestReady, bestConnecting int
}

const noPriority = math.MaxInt

func newPicker(conn *clientConn, servers map[string]server) *picker {
	p := &picker{conn: conn, servers: servers, bestReady: noPriority, bestConnecting: noPriority}
	for _, s := range servers {
		if s.ConnectivityState == connectivity.Ready {
			p.bestReady = min(p.bestReady, s.priority)
		} else if !s.connectingSince.IsZero() {
			p.bestConnecting = min(p.bestConnecting, s.priority)
		}
	}
	return p
}

// Pick implements balancer.Picker.
func (p *picker) Pick(info balancer.PickInfo) (balancer.PickResult, error) {
	result, err := p.pick(info)
	if err != nil {
		p.conn.wakeCallsSoon()
	}
	return result, err
}

func (p *picker) pick(info balancer.PickInfo) (balancer.PickResult, error) {
	key, _ := info.Ctx.Value(hashKey{}).(string)
	if p.shouldWaitForConnection(info.Ctx, key) {
		return balancer.PickResult{}, balancer.ErrNoSubConnAvailable
	}
	request := lb.Request{Key: key, Tried: lb.TriedFrom(info.Ctx)}
	for i := range 2*len(p.servers) + 1 {
		pick, err := p.conn.balancer.Pick(request)
		if err != nil {
			return balancer.PickResult{}, err
		}
		if result, ok := p.servers[pick.Backend().Name].pick(info); ok {
			setRoute(info.Ctx, p, pick.Backend().Name)
			return attemptFrom(info.Ctx).start(pick, result), nil
		}
		pick.Done(errNotReady)
		if request.Tried == nil || i == len(p.servers) {
			request.Tried = new(lb.Tried) // go through all servers, also those of earlier attempts
		}
	}
	return p.pickAnyReady(info)
}

// maxConnectWait is how long calls wait for a certain server while others are ready.
const maxConnectWait = time.Second

// shouldWaitForConnection reports whether a call belongs to a server that is still
// connecting, because of its key or of the server's priority. The call keeps about half of
// its time for another server.
func (p *picker) shouldWaitForConnection(ctx context.Context, key string) bool {
	if p.bestConnecting == noPriority || key == "" && p.bestConnecting >= p.bestReady {
		return false
	}
	pick, err := p.conn.balancer.Pick(lb.Request{Key: key}) // without Tried, which would keep the server
	if err != nil {
		return false
	}
	defer pick.Done(errNotReady)
	limit := maxConnectWait
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)-wakeInterval)
	}
	return time.Since(p.servers[pick.Backend().Name].connectingSince) < limit
}

// pickAnyReady is the last resort if no server that the balancer offers is ready. It also
// takes an ejected server, but never a draining one.
func (p *picker) pickAnyReady(info balancer.PickInfo) (balancer.PickResult, error) {
	err := fmt.Errorf("%w: all servers that are ready are draining", lb.ErrNoBackends)
	var ready []balancer.PickResult
	for backend := range p.conn.balancer.Backends() {
		if backend.State == lb.Draining {
			continue
		}
		s := p.servers[backend.Name]
		if result, ok := s.pick(info); ok {
			ready = append(ready, result)
		} else if s.ConnectivityState != connectivity.TransientFailure {
			err = balancer.ErrNoSubConnAvailable
		}
	}
	if len(ready) == 0 {
		return balancer.PickResult{}, err
	}
	return ready[rng.Uint64()%uint64(len(ready))], nil
}

// errNotReady tells the balancer that the server did not get the call.
var errNotReady = callerror.Reject(errors.New("grpclb: not connected"))
