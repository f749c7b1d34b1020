package stack

import (
	"context"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"testing/iotest"
	"time"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/lb"
)

// Only the servers of a farm have these faults.
const (
	broken fault = "broken" // answers 500 at once
	flaky  fault = "flaky"  // answers 30% of the calls with a quick 503
	cutOff fault = "cutOff" // sends status 200, and breaks the body off
)

// A protection is what a server does about an overload.
type protection string

const (
	unguarded protection = "unguarded" // queues each call until its caller leaves
	backlog   protection = "backlog"   // also works off the calls whose callers have left
	adaptive  protection = "Adaptive"
	bulkhead  protection = "Bulkhead"
	noQueue   protection = "noQueue" // a Bulkhead without a queue
)

const roundTrip = time.Millisecond

// A farm models servers with a limited capacity. It is the innermost transport of their clients.
type farm struct {
	t        *testing.T
	mean     time.Duration // of the work for a call
	capacity float64       // calls a second
	backends []lb.Backend
	servers  map[string]*farmServer
	grpc     *grpcFarm // nil until a client of gRPC needs it

	mu       sync.Mutex
	random   *rand.Rand
	attempts int
}

type farmServer struct {
	workers chan struct{}
	guard   breaker.Guard // may be nil

	// These are guarded by farm.mu.
	fault  fault
	freeAt []time.Time // of each worker, if the server has a backlog
}

func newFarm(t *testing.T, size, workers int, mean time.Duration, p protection) *farm {
	f := &farm{
		t:        t,
		mean:     mean,
		capacity: float64(size*workers) / mean.Seconds(),
		servers:  map[string]*farmServer{},
	}
	for i := range size {
		s := &farmServer{fault: healthy, workers: make(chan struct{}, workers)}
		switch p {
		case backlog:
			s.freeAt = make([]time.Time, workers)
		case adaptive:
			s.guard = must(breaker.NewAdaptive(breaker.AdaptiveConfig{
				Min:       1,
				Algorithm: breaker.Gradient{MaxLatency: 500 * time.Millisecond}, // at least twice a request without load
			}))
		case bulkhead:
			s.guard = must(breaker.NewBulkhead(breaker.BulkheadConfig{Concurrent: workers, Waiting: workers}))
		case noQueue:
			s.guard = must(breaker.NewBulkhead(breaker.BulkheadConfig{Concurrent: workers, DisableWaiting: true}))
		}
		name := "s" + strconv.Itoa(i)
		f.backends = append(f.backends, lb.Backend{Name: name})
		f.servers[name] = s
	}
	return f
}

// inject gives a fault to the first n servers.
func (f *farm) inject(n int, what fault) {
	for _, b := range f.backends[:n] {
		f.mu.Lock()
		f.servers[b.Name].fault = what
		f.mu.Unlock()
		if f.grpc != nil && what == refusing {
			f.grpc.disconnect(b.Name)
		}
	}
}

func (f *farm) faultOf(name string) fault {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.servers[name].fault
}

// stall keeps all workers of the servers with a backlog busy.
func (f *farm) stall(length time.Duration) {
	for _, s := range f.servers {
		for range cap(s.workers) {
			f.enqueue(s, length)
		}
	}
}

// enqueue gives work to the worker that is free first, and returns how long it takes until that work ends.
func (f *farm) enqueue(s *farmServer, work time.Duration) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	slices.SortFunc(s.freeAt, time.Time.Compare)
	wait := max(0, time.Until(s.freeAt[0])) + work
	s.freeAt[0] = time.Now().Add(wait)
	return wait
}

// draw returns the fault that a call meets at a server, and how much work the call is.
func (f *farm) draw(s *farmServer, bad bool) (fault, time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.attempts++
	work := f.mean/2 + time.Duration(f.random.Int64N(int64(f.mean)))
	switch {
	case bad:
		return broken, 0
	case s.fault == slow:
		return healthy, 20 * work
	case s.fault == flaky && f.random.IntN(10) >= 3:
		return healthy, work
	}
	return s.fault, work
}

func (f *farm) RoundTrip(r *http.Request) (*http.Response, error) {
	s := f.servers[r.URL.Host]
	what, work := f.draw(s, r.URL.Path == badPath)
	if what != healthy {
		return misbehave(r.Context(), what)
	}
	var permit breaker.Permit
	if s.guard != nil {
		var err error
		if permit, err = s.guard.Acquire(remoteContext{r.Context()}); err != nil {
			if err := sleep(r.Context(), roundTrip); err != nil {
				return nil, err
			}
			return response(http.StatusServiceUnavailable, http.Header{"Retry-After": {"1"}}), nil // as breaker.Middleware does
		}
	}
	if err := f.work(r.Context(), s, work); err != nil {
		permit.Report(breaker.Canceled)
		return nil, err
	}
	permit.Report(breaker.Success)
	return response(http.StatusOK, nil), nil
}

func (f *farm) work(ctx context.Context, s *farmServer, work time.Duration) error {
	if s.freeAt != nil {
		return sleep(ctx, f.enqueue(s, work))
	}
	select {
	case s.workers <- struct{}{}:
		defer func() { <-s.workers }()
		return sleep(ctx, work)
	case <-ctx.Done():
		return ctx.Err()
	}
}

func misbehave(ctx context.Context, what fault) (*http.Response, error) {
	time.Sleep(roundTrip)
	switch what {
	case refusing:
		return nil, dialError(syscall.ECONNREFUSED)
	case unroutable:
		return nil, dialError(syscall.ENETUNREACH)
	case silent:
		<-ctx.Done()
		return nil, dialError(ctx.Err())
	case hanging:
		<-ctx.Done()
		return nil, ctx.Err()
	case broken:
		return response(http.StatusInternalServerError, nil), nil
	case rejecting:
		return response(http.StatusTooManyRequests, http.Header{"Retry-After": {"30"}}), nil
	case cutOff:
		body := io.NopCloser(iotest.ErrReader(io.ErrUnexpectedEOF))
		return &http.Response{StatusCode: http.StatusOK, ContentLength: 100, Body: body}, nil
	}
	return response(http.StatusServiceUnavailable, nil), nil
}

func response(status int, header http.Header) *http.Response {
	return &http.Response{StatusCode: status, Header: header, Body: http.NoBody}
}

func dialError(cause error) error { return &net.OpError{Op: "dial", Net: "tcp", Err: cause} }

func sleep(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// A remoteContext is a client's context as an HTTP server sees it: without a deadline and without values.
type remoteContext struct{ context.Context }

func (remoteContext) Deadline() (time.Time, bool) { return time.Time{}, false }
func (remoteContext) Value(any) any               { return nil }

func (c remoteContext) Err() error {
	if c.Context.Err() != nil {
		return context.Canceled
	}
	return nil
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
