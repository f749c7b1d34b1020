package quorum

import (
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
