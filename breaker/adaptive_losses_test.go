package breaker_test

import (
	"net/http"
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
