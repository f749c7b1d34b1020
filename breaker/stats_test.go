package breaker_test

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
)

func TestIdleForCountsFromTheOpenTimeOrTheLatestCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, err := breaker.New(breaker.Config{Consecutive: 1, Probes: 1, OpenFor: time.Minute, ProbeInterval: time.Hour, DisableJitter: true})
		require.NoError(t, err)
		idleAfter := func(d time.Duration) time.Duration {
			time.Sleep(d)
			return b.Stats().IdleFor
		}
		require.Zero(t, idleAfter(time.Hour), "closed")
		call, err := b.Acquire(t.Context())
		require.NoError(t, err)
		call.Done(t.Context(), io.EOF)
		require.Zero(t, idleAfter(time.Second), "open")
		require.Equal(t, time.Second, idleAfter(time.Minute))

		probe, err := b.Acquire(t.Context())
		require.NoError(t, err)
		require.Equal(t, time.Minute, idleAfter(time.Minute))
		_, err = b.Acquire(t.Context())
		require.ErrorIs(t, err, breaker.ErrOpen)
		require.Equal(t, time.Second, idleAfter(time.Second), "a rejected call counts")
		probe.Done(t.Context(), nil)
		require.Zero(t, idleAfter(time.Hour), "closed again")
	})
}
