package cache_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/cache"
)

// runWithHangingSource begins when the key has expired and Load no longer returns.
func runWithHangingSource(t *testing.T, test func(t *testing.T, c *cluster)) {
	runCluster(t, cache.Config{StaleOnError: time.Hour}, func(t *testing.T, c *cluster) {
		c.makeCopies()
		release := make(chan error)
		defer close(release)
		c.onLoad(func() error { return <-release })
		c.pass(time.Minute)
		test(t, c)
	})
}

func TestStaleValueArrivesBeforeTheDeadline(t *testing.T) {
	runWithHangingSource(t, func(t *testing.T, c *cluster) {
		for i := range 30 {
			ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
			item, err := c.nodes()[i%3].Get(ctx, c.key)
			cancel()
			require.NoError(t, err)
			require.True(t, item.Stale)
			c.pass(time.Second)
		}
	})
}

func TestGetWaitsBrieflyForASourceThatHasFailed(t *testing.T) {
	runWithHangingSource(t, func(t *testing.T, c *cluster) {
		for _, wantSeconds := range []float64{10, 1} {
			began := time.Now()
			require.Equal(t, "0", c.get(c.c))
			require.InDelta(t, wantSeconds, time.Since(began).Seconds(), 0.1)
			c.pass(2 * time.Second)
		}
	})
}

func TestValueInvalidatedDuringTheWaitIsNotReturned(t *testing.T) {
	runWithHangingSource(t, func(t *testing.T, c *cluster) {
		time.AfterFunc(time.Second, func() { assert.NoError(t, c.change(c.c)) })
		ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
		defer cancel()
		_, err := c.a.Get(ctx, c.key)
		require.ErrorIs(t, err, context.DeadlineExceeded)
	})
}

func TestStaleValueArrivesWhileAPatientCallerFetches(t *testing.T) {
	runWithHangingSource(t, func(t *testing.T, c *cluster) {
		patient := c.getLater(c.c)
		c.pass(time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		item, err := c.c.Get(ctx, c.key)
		require.Equal(t, "0", <-patient)
		require.NoError(t, err)
		require.True(t, item.Stale)
	})
}
