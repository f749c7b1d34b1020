package quorum

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/draw"
	"github.com/parley-go/parley/quorum/internal/parallel"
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

// Both rounds would otherwise change the state at the same instant, in an order that no seed decides.
func TestInASimulationTheNextRoundOfRepairWaitsForTheLastOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &repairer{order: parallel.FixedOrder, timeout: time.Second, turn: make(chan struct{}, 1)}
		release, began := r.takeTurn(t.Context()), make(chan time.Time)
		go func() {
			defer r.takeTurn(t.Context())()
			began <- time.Now()
		}()
		synctest.Wait()
		released := time.Now()
		release()
		require.True(t, (<-began).After(released))
	})
}
