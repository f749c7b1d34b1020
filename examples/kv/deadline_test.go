package main

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestEachCommandGetsNearlyTheWholeTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := commandDeadline{parent: t.Context(), timeout: 2 * time.Second}
		first := d.next()
		require.Same(t, first, d.next())
		for pause := time.Millisecond; pause < 3*d.timeout; pause *= 2 {
			time.Sleep(pause)
			ctx := d.next()
			require.NoError(t, ctx.Err())
			deadline, _ := ctx.Deadline()
			require.LessOrEqual(t, time.Until(deadline), d.timeout)
			require.GreaterOrEqual(t, time.Until(deadline), 1900*time.Millisecond)
		}
		last := d.next()
		d.stop()
		require.Error(t, last.Err())
	})
}
