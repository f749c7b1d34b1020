package lb_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/callerror"
	"github.com/parley-go/parley/lb"
)

var errNoRoute = &net.OpError{Op: "dial", Err: errors.New("no route to host")}

// A failingTransport returns the error of a backend, if it has one.
type failingTransport struct {
	errs  map[string]error
	tried []string
}

func (f *failingTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	f.tried = append(f.tried, req.URL.Host)
	if err := f.errs[req.URL.Host]; err != nil {
		return nil, err
	}
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
}

// callWithErrors sends one request, for which the named backends return an error. It returns the
// backends that were tried.
func callWithErrors(t *testing.T, b *lb.Balancer, errs map[string]error) (tried []string, err error) {
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://service.test/", nil)
	require.NoError(t, err)
	next := &failingTransport{errs: errs}
	resp, err := lb.RoundTripper(b, next).RoundTrip(req)
	if err == nil {
		err = resp.Body.Close()
	}
	return next.tried, err
}

// The function may have had an effect before a later dial failed.
func TestDoEjectsUnreachableBackendsButRunsItsFunctionOnce(t *testing.T) {
	b := newBalancer(t, lb.Config{Policy: lb.RoundRobin{}, Now: newClock().now}, backends(5)...)
	down := map[string]error{"b0": errNoRoute, "b1": errNoRoute, "b2": errNoRoute}
	for i := range 100 {
		var tried []string
		err := lb.Run(t.Context(), b, lb.Request{}, func(_ context.Context, backend lb.Backend) error {
			tried = append(tried, backend.Name)
			return down[backend.Name]
		})
		require.Len(t, tried, 1)
		require.Equal(t, down[tried[0]], err)
		if i >= 50 {
			require.NoError(t, err)
		}
	}
}

// The backend stops while it handles the second request. http.Transport then dials again by itself.
func TestRequestWithAKeyStaysWithTheBackendThatHasReceivedIt(t *testing.T) {
	var runs atomic.Int64
	var stopping *httptest.Server
	stopping = httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		if runs.Add(1) == 2 {
			_ = stopping.Listener.Close()
			panic(http.ErrAbortHandler)
		}
	}))
	defer stopping.Close()
	backup := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { runs.Add(1) }))
	defer backup.Close()
	b := newBalancer(t, lb.Config{},
		lb.Backend{Name: stopping.Listener.Addr().String()}, lb.Backend{Name: backup.Listener.Addr().String(), Priority: 1})
	client := &http.Client{Transport: lb.RoundTripper(b, backup.Client().Transport)}
	pay := func(key string) error {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://service.test/", nil)
		require.NoError(t, err)
		req.Header.Set("Idempotency-Key", key)
		resp, err := client.Do(req)
		if err != nil {
			return err
		}
		return resp.Body.Close()
	}
	require.NoError(t, pay("first"))
	require.Error(t, pay("second"))
	require.EqualValues(t, 2, runs.Load())
	require.NoError(t, pay("third"), "a request that was not sent goes to the backup")
}

func TestUnreachableBackendsAreEjectedBeyondMaxShare(t *testing.T) {
	c := newClock()
	b := newBalancer(t, lb.Config{Policy: lb.RoundRobin{}, Now: c.now, DisableSlowStart: true}, backends(5)...)
	down := map[string]error{"b0": errNoRoute, "b1": errNoRoute, "b2": errNoRoute}
	for range 5 {
		for range 50 {
			_, err := callWithErrors(t, b, down)
			require.NoError(t, err)
		}
		require.Equal(t, 2, b.Stats().Available)
		c.advance(10 * time.Second)
	}
	countCalls(t, b, 1)
	require.GreaterOrEqual(t, b.Stats().Available, 4, "only the ejection within MaxShare grows longer")
}

// Each backend is still ejected when the next one goes down.
func TestNoCallFailsDuringARollingRestart(t *testing.T) {
	for _, policy := range policies() {
		b := newBalancer(t, lb.Config{Policy: policy, Now: newClock().now, Seed: 1}, backends(3)...)
		for _, restarting := range backends(3) {
			for range 100 {
				_, err := callWithErrors(t, b, map[string]error{restarting.Name: errNoRoute})
				require.NoError(t, err, "%v", policy)
			}
		}
	}
}

func TestEachBackendIsTriedOnceIfNoneIsReachable(t *testing.T) {
	for _, policy := range policies() {
		b := newBalancer(t, lb.Config{Policy: policy, Now: newClock().now}, backends(3)...)
		for range 20 {
			tried, err := callWithErrors(t, b, map[string]error{"b0": errNoRoute, "b1": callerror.Reject(io.EOF), "b2": errNoRoute})
			require.ErrorIs(t, err, errNoRoute)
			require.Equal(t, []string{"b0", "b1", "b2"}, slices.Sorted(slices.Values(tried)), "%v", policy)
		}
	}
}

func TestCallThatMayHaveBeenSentStaysWithItsBackend(t *testing.T) {
	for _, failure := range []error{&net.OpError{Op: "read", Err: io.EOF}, errors.Join(io.EOF, errNoRoute)} {
		tried, err := callWithErrors(t, newBalancer(t, lb.Config{}, backends(2)...), map[string]error{"b0": failure, "b1": failure})
		require.ErrorIs(t, err, failure)
		require.Len(t, tried, 1)
	}
}

func TestClientWithFewCallsRarelyTriesFailingBackends(t *testing.T) {
	for _, neverWorked := range []bool{false, true} {
		c := newClock()
		b := newBalancer(t, lb.Config{Now: c.now, Seed: 1, DisableEjection: true}, backends(5)...)
		callsToTwo := func(err error) (calls int) {
			for range 300 {
				c.advance(time.Second)
				p := pick(t, b, lb.Request{})
				if p.Backend().Name < "b2" {
					calls++
					if err != nil {
						p.Done(err)
					}
				}
				c.advance(20 * time.Millisecond)
				p.Done(nil)
			}
			return calls
		}
		if !neverWorked {
			callsToTwo(nil)
		}
		require.Less(t, callsToTwo(io.EOF), 30, "never worked: %t", neverWorked)
		require.Greater(t, callsToTwo(nil), 80, "never worked: %t", neverWorked)
	}
}
