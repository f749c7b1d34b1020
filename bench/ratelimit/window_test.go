package ratelimit_test

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-chi/httprate"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/ratelimit"
)

// hourlyLimit is so high that no benchmark reaches it.
const hourlyLimit = 1_000_000_000

// keyCounts returns the numbers of keys that the rows of a table use.
func keyCounts() []int {
	if testing.Short() {
		return []int{1, 100}
	}
	return []int{1, 100_000}
}

func userKeys(count int) []string {
	keys := make([]string, count)
	for i := range keys {
		keys[i] = fmt.Sprintf("user:%08d", i)
	}
	return keys
}

// callRandomKeys makes b.N calls, which must all be allowed. Each goroutine gets its function from newCaller.
func callRandomKeys(b *testing.B, goroutines int, keys []string, newCaller func() func(key string) bool) {
	batch := int64(1 + b.N/goroutines/100)
	var started atomic.Int64
	var wg sync.WaitGroup
	for range goroutines {
		wg.Go(func() {
			allow := newCaller()
			for first := started.Add(batch) - batch; first < int64(b.N); first = started.Add(batch) - batch {
				for range min(batch, int64(b.N)-first) {
					if !allow(keys[rand.IntN(len(keys))]) {
						b.Error("a call was denied or has failed")
						return
					}
				}
			}
		})
	}
	wg.Wait()
}

// A response keeps only the header and the status.
type response struct {
	header http.Header
	status int
}

func (r *response) Header() http.Header         { return r.header }
func (r *response) Write(p []byte) (int, error) { return len(p), nil }
func (r *response) WriteHeader(status int)      { r.status = status }

// newHTTPCaller returns a function that passes a request to the handler, with the key as its Host.
func newHTTPCaller(handler http.Handler) func(key string) bool {
	w, r := &response{header: http.Header{}}, &http.Request{}
	return func(key string) bool {
		clear(w.header)
		r.Host = key
		handler.ServeHTTP(w, r)
		return w.status == http.StatusNoContent
	}
}

func newKeyedWindow(b *testing.B) *ratelimit.KeyedWindow[string] {
	window, err := ratelimit.NewKeyedWindow[string](ratelimit.KeyedConfig{Limit: ratelimit.Per(hourlyLimit, time.Hour)})
	require.NoError(b, err)
	return window
}

func newWindowMiddleware(b *testing.B, impl string) http.Handler {
	next := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) })
	if impl != "parley" {
		return httprate.LimitBy(hourlyLimit, time.Hour, func(r *http.Request) (string, error) { return r.Host, nil })(next)
	}
	return ratelimit.Middleware(newKeyedWindow(b), func(r *http.Request) string { return r.Host }, next)
}

// BenchmarkWindowMiddleware passes allowed requests of known keys through Middleware with a KeyedWindow, and
// through httprate, without a network. Both set their default header fields. B/key is the memory for each
// key, of which both keep only a hash. httprate has one counter for each of two periods, and this
// run fills one. It estimates the window from them, and can allow up to twice the limit in a period. It
// has no setting for a stricter count.
func BenchmarkWindowMiddleware(b *testing.B) {
	for _, count := range keyCounts() {
		keys := userKeys(count)
		for _, goroutines := range []int{1, max(2, runtime.GOMAXPROCS(0))} {
			for _, impl := range []string{"parley", "httprate/without=a strict limit"} {
				before := heapSize()
				handler := newWindowMiddleware(b, impl)
				call := newHTTPCaller(handler)
				for _, key := range keys {
					call(strings.Clone(key)) // as from a request, whose text nothing else keeps
				}
				bytes := heapSize() - before
				b.Run(fmt.Sprintf("keys=%d/goroutines=%d/impl=%s", count, goroutines, impl), func(b *testing.B) {
					callRandomKeys(b, goroutines, keys, func() func(string) bool { return newHTTPCaller(handler) })
					if count > 1 {
						b.ReportMetric(bytes/float64(count), "B/key")
					}
				})
			}
		}
	}
}

// BenchmarkKeyedWindow calls Allow for known keys.
func BenchmarkKeyedWindow(b *testing.B) {
	for _, count := range keyCounts() {
		keys, window := userKeys(count), newKeyedWindow(b)
		for _, key := range keys {
			window.Allow(key)
		}
		b.Run(fmt.Sprintf("keys=%d/impl=parley", count), func(b *testing.B) {
			callRandomKeys(b, 1, keys, func() func(string) bool { return window.Allow })
		})
	}
}
