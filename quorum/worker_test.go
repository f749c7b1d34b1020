package quorum

import (
	"runtime"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/draw"
)

func TestRetryDelayGrowsWithinLimits(t *testing.T) {
	random := draw.NewStream(1)
	for failures := range 100 {
		d := retryDelay(failures, random)
		require.GreaterOrEqual(t, d, minRetry/2)
		require.LessOrEqual(t, d, maxRetry)
	}
	require.Greater(t, retryDelay(20, random), minRetry)
}

func TestInParallelCallsForEachElementOrSaysWhyNot(t *testing.T) {
	calls := make([]int, 3000)
	require.ErrorIs(t, inParallel(calls, func(i, _ int) error {
		calls[i]++
		return ErrCorrupt
	}), ErrCorrupt)
	require.Equal(t, slices.Repeat([]int{1}, len(calls)), calls)

	require.ErrorIs(t, inParallel(calls, func(i, _ int) error {
		if i == 7 {
			runtime.Goexit()
		}
		return nil
	}), ErrExited)
}
