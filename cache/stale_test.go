package cache_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/cache"
	"github.com/parley-go/parley/transport/sim"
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

// getWithin starts a Get on the node c.
func (c *cluster) getWithin(ctx context.Context, timeout time.Duration) (result func() (cache.Item, error)) {
	var item cache.Item
	done := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		var err error
		item, err = c.c.Get(ctx, c.key)
		done <- err
	}()
	return func() (cache.Item, error) {
		err := <-done
		return item, err
	}
}

func TestEachDeadlineGetsItsStaleValue(t *testing.T) {
	runWithHangingSource(t, func(t *testing.T, c *cluster) {
		withoutDeadline := c.getLater(c.c)
		c.pass(time.Millisecond)
		long := c.getWithin(t.Context(), 8*time.Second)
		c.pass(4100 * time.Millisecond) // its own fetch is running, and ends too late for the next call
		short := c.getWithin(t.Context(), 100*time.Millisecond)
		require.True(t, must(short()).Stale)
		require.True(t, must(long()).Stale)
		require.Equal(t, "0", <-withoutDeadline)
	})
}

func TestStaleValueArrivesAlthoughAnotherCallerCancels(t *testing.T) {
	runWithHangingSource(t, func(t *testing.T, c *cluster) {
		withoutDeadline := c.getLater(c.c)
		c.pass(10 * time.Millisecond)
		ctx, cancel := context.WithCancel(t.Context())
		cancelled := c.getWithin(ctx, time.Second)
		c.pass(10 * time.Millisecond)
		waiting := c.getWithin(t.Context(), time.Second)
		c.pass(590 * time.Millisecond)
		cancel()
		_, err := cancelled()
		require.ErrorIs(t, err, context.Canceled)
		require.True(t, must(waiting()).Stale)
		require.Equal(t, "0", <-withoutDeadline)
	})
}

// The fetches of the hasty callers end before their answers arrive.
func TestHastyCallersKeepNoOtherFromTheStaleValue(t *testing.T) {
	runWithHangingSource(t, func(t *testing.T, c *cluster) {
		far := sim.Faults{Delay: sim.Constant(40 * time.Millisecond)}
		c.Link("c", "a").Set(far)
		c.Link("a", "c").Set(far)
		withoutDeadline := c.getLater(c.c)
		var patient []func() (cache.Item, error)
		for i := range 400 {
			c.pass(5 * time.Millisecond)
			defer c.getWithin(t.Context(), 200*time.Millisecond)()
			if i%20 == 0 {
				patient = append(patient, c.getWithin(t.Context(), 500*time.Millisecond))
			}
		}
		for _, result := range patient {
			item, err := result()
			assert.NoError(t, err)
			assert.True(t, item.Stale)
		}
		require.Equal(t, "0", <-withoutDeadline)
	})
}
