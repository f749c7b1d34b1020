package ordinary

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/ratelimit"
)

// The handler behind the guard answers 429 to one tenant. Each call must get the status that it
// would get without the guard. The guard has the settings of the manual, so calls wait while its limit grows.
func TestTenantAboveItsQuotaHarmsNoOther(t *testing.T) {
	forSeeds(t, 12, func(t *testing.T, w world) {
		latency := between(w.random, 50*ms, 250*ms)
		goodRate := between(w.random, 4.0, 16) / latency.Seconds()
		excessRate := between(w.random, 50.0, 500)
		calls := oneOf(w.random, patterns...)
		quota := ratelimit.Per(10, oneOf(w.random, time.Second, time.Minute, day))
		w.note("%s calls of %v: %.0f a second, and %.0f with a quota of %v", calls, latency, goodRate, excessRate, quota)

		limiter := must(ratelimit.New(quota, quota.Events))
		guard := must(breaker.NewAdaptive(breaker.AdaptiveConfig{
			Min:       1,
			Algorithm: breaker.Gradient{MaxLatency: 500 * ms}, WaitFor: 3 * time.Second, Waiting: 10_000,
		}))
		byTenant := func(r *http.Request) breaker.Guard { return guard.For(r.Host) }
		var wrong, denied atomic.Int64
		rate := goodRate + excessRate
		calls.offer(w.random, int(30*rate), scale(time.Second, 1/rate), func() func() {
			tenant := oneOf(w.random, "a", "b")
			if w.random.Float64() < excessRate/rate {
				tenant = "limited"
			}
			work := around(w.random, latency)
			want := http.StatusOK
			handler := http.HandlerFunc(func(response http.ResponseWriter, _ *http.Request) {
				if tenant == "limited" && !limiter.Allow() {
					want = http.StatusTooManyRequests
					denied.Add(1)
				} else {
					time.Sleep(work)
				}
				response.WriteHeader(want)
			})
			return func() {
				response := httptest.NewRecorder()
				breaker.MiddlewareFunc(byTenant, handler).ServeHTTP(response, &http.Request{Host: tenant})
				if response.Code != want {
					wrong.Add(1)
				}
			}
		})
		require.Positive(t, denied.Load(), "calls above the quota")
		require.Zero(t, wrong.Load(), "calls that the guard has answered")
		require.Zero(t, guard.Stats().Overloads, "signs of overload")
	})
}
