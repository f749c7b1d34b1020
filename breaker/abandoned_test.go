package breaker_test

import (
	"context"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
)

// abandon sends a request, leaves its body open, and waits until long after its deadline.
func abandon(t *testing.T, rt http.RoundTripper) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	_, err := rt.RoundTrip(request(t, nil).WithContext(ctx))
	require.NoError(t, err)
	time.Sleep(time.Minute)
}

func TestAbandonedResponseFreesItsPermit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBulkhead(t, breaker.BulkheadConfig{Concurrent: 1})
		abandon(t, breaker.RoundTripper(b, respondWith(http.StatusNotFound, body("x"))))
		require.Zero(t, b.Stats().InUse)
	})
}

func TestStatusDecidesTheOutcomeOfAnAbandonedResponse(t *testing.T) {
	for status, want := range map[int]breaker.Outcome{200: breaker.Success, 429: breaker.Ignored, 500: breaker.Failure} {
		t.Run(http.StatusText(status), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				outcomes := make(chan breaker.Outcome, 2)
				g := guardFunc(func(context.Context) (breaker.Permit, error) {
					return breaker.NewPermit(func(o breaker.Outcome) { outcomes <- o }), nil
				})
				abandon(t, breaker.RoundTripper(g, respondWith(status, body("x"))))
				require.Len(t, outcomes, 1)
				require.Equal(t, want, <-outcomes)
			})
		})
	}
}

func TestLatencyOfAnAbandonedResponseEndsWithItsHeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAdaptive(t, breaker.AdaptiveConfig{Samples: 1, Window: time.Millisecond})
		abandon(t, breaker.RoundTripper(a, roundTrip(func(r *http.Request) (*http.Response, error) {
			time.Sleep(50 * time.Millisecond)
			return respondWith(http.StatusOK, body("x")).RoundTrip(r)
		})))
		require.Zero(t, a.Stats().InUse)
		require.Equal(t, 50*time.Millisecond, a.Stats().Latency)
	})
}
