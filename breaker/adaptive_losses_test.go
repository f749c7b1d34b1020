package breaker_test

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
)

func configWithMaxLatency() breaker.AdaptiveConfig {
	return breaker.AdaptiveConfig{Algorithm: breaker.Gradient{MaxLatency: 500 * time.Millisecond}, WaitFor: 3 * time.Second, Waiting: 1000}
}

func handlerTaking(g breaker.Guard, d time.Duration) http.Handler {
	return breaker.Middleware(g, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { workFor(r.Context(), d) }))
}

func TestMaxLatencyKeepsTheWaitShortUntilTheOverloadEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := handlerTaking(newFixedAdaptive(t, 2, configWithMaxLatency()), 100*time.Millisecond) // 20 requests a second
		sendRequests(h, 97, 4, time.Second)
		require.Greater(t, sendRequests(h, 97, 10, 150*time.Millisecond), 180)
		time.Sleep(4 * time.Second)
		require.Equal(t, 70, sendRequests(h, 70, 1, 5*time.Second), "a burst may wait again")
	})
}

func TestMaxLatencyLetsAQueueDrainThatLosesNoCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := handlerTaking(newFixedAdaptive(t, 2, configWithMaxLatency()), 100*time.Millisecond)
		require.Equal(t, 240, sendRequests(h, 24, 10, 5*time.Second))
	})
}

func TestEarlyHangUpsDuringAPauseShedNoOtherCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newFixedAdaptive(t, 1, configWithMaxLatency())
		go sendRequests(handlerTaking(a, 2*time.Second), 1, 1, time.Minute)
		synctest.Wait()
		h := handlerTaking(a, time.Millisecond)
		go sendRequests(h, 50, 1, 500*time.Millisecond)
		require.Equal(t, 150, sendRequests(h, 50, 3, 5*time.Second))
	})
}

func TestOnlyLostCallsTakeTheLimitBelowInitial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAdaptive(t, configWithMaxLatency())
		require.Equal(t, 300, sendRequests(handlerTaking(a, time.Second), 15, 20, 5*time.Second))
		require.Equal(t, 20, a.Stats().Limit)
		sendRequests(handlerTaking(a, time.Hour), 15, 20, time.Second)
		require.Less(t, a.Stats().Limit, 10)
	})
}

func TestCallsThatAreCancelledAfterAShortWaitAreNoOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := handlerTaking(newFixedAdaptive(t, 25, configWithMaxLatency()), 100*time.Millisecond) // 250 requests a second
		burst := func(size int, timeout time.Duration) int {
			var clients sync.WaitGroup
			var answered atomic.Int64
			for range size {
				clients.Go(func() { answered.Add(int64(sendRequests(h, 1, 1, timeout))) })
			}
			clients.Wait()
			return int(answered.Load())
		}
		require.Equal(t, 25, burst(50, 150*time.Millisecond))
		require.Equal(t, 100, burst(100, 5*time.Second))
	})
}

func TestUnusedLimitReturnsToInitial(t *testing.T) {
	for _, algorithm := range []breaker.Algorithm{breaker.Gradient{}, breaker.Gradient{MaxLatency: time.Second}, breaker.AIMD{Backoff: 0.5}} {
		synctest.Test(t, func(t *testing.T) {
			a := newAdaptive(t, breaker.AdaptiveConfig{Algorithm: algorithm, Initial: 8, Samples: 5})
			call := func(times int, pause time.Duration, result error) {
				for range times {
					breaker.Run(t.Context(), a, func(context.Context) error {
						time.Sleep(200 * time.Millisecond)
						return result
					})
					time.Sleep(pause)
				}
			}
			call(30, 10*time.Second, context.DeadlineExceeded)
			require.Equal(t, 1, a.Stats().Limit, "%#v", algorithm)
			call(100, 10*time.Second, nil)
			require.Equal(t, 8, a.Stats().Limit, "%#v", algorithm)
		})
	}
}

// No caller waits for a quarter of WaitFor.
func TestCallersThatHangUpEarlyShortenTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := handlerTaking(newFixedAdaptive(t, 4, configWithMaxLatency()), 200*time.Millisecond) // 20 requests a second
		require.Greater(t, sendRequests(h, 61, 20, 700*time.Millisecond), 320)
	})
}
