package breaker_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
)

func TestDeprecatedNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := open(t, breaker.Config{OpenFor: time.Minute, ProbeFor: time.Hour, CountSuccesses: true})
		var rejection *breaker.OpenError
		require.ErrorAs(t, do(t, b, 1, succeed), &rejection)
		require.Equal(t, time.Minute, rejection.RetryAfter())
		require.Zero(t, new(breaker.OpenError).RetryAfter())

		time.Sleep(time.Minute)
		acquire(t, b) // a probe that hangs
		time.Sleep(time.Hour - 1)
		require.Zero(t, rejection.RetryAfter())
		require.ErrorIs(t, do(t, b, 1, succeed), breaker.ErrOpen)
		time.Sleep(time.Nanosecond)
		require.NoError(t, do(t, b, 1, succeed))
		require.EqualValues(t, 1, b.Stats().Successes)
		require.EqualValues(t, "no verdict in time", breaker.CauseProbeTime)
	})
}
