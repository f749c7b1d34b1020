package breaker_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
)

func TestCallsOfNoDurationDoNotLowerTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, err := breaker.NewAdaptive(breaker.AdaptiveConfig{Min: 1})
		require.NoError(t, err)
		for range 15 { // long calls, so that the limit is in use
			_, err := a.Acquire(t.Context())
			require.NoError(t, err)
		}
		for _, latency := range []time.Duration{0, time.Millisecond} {
			for range 50 {
				require.NoError(t, breaker.Run(t.Context(), a, func(context.Context) error {
					time.Sleep(latency)
					return nil
				}))
				time.Sleep(10 * time.Millisecond)
				require.GreaterOrEqual(t, a.Stats().Limit, 20)
			}
		}
	})
}
