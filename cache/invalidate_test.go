package cache_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/cache"
)

func TestSlowLoadDoesNotUndoInvalidate(t *testing.T) {
	runCluster(t, cache.Config{}, func(t *testing.T, c *cluster) {
		slow := c.getLater(c.b)
		c.pass(loadTime / 2)
		require.NoError(t, c.change(c.c))
		require.Equal(t, "0", <-slow)
		c.requireEverywhere("1")
	})
}

func TestSlowLoadDoesNotUndoInvalidateAll(t *testing.T) {
	runCluster(t, cache.Config{}, func(t *testing.T, c *cluster) {
		slow := c.getLater(c.b)
		c.pass(loadTime / 2)
		c.version.Add(1)
		require.NoError(t, c.c.InvalidateAll(t.Context()))
		require.Equal(t, "0", <-slow)
		c.requireEverywhere("1")
	})
}

func TestReloadDoesNotUndoInvalidate(t *testing.T) {
	runCluster(t, cache.Config{}, func(t *testing.T, c *cluster) {
		for c.loads.Load() < 2 {
			c.get(c.a)
			c.pass(loadTime / 2)
		}
		require.NoError(t, c.change(c.b))
		require.Equal(t, 1, c.a.Stats().Loading)
		c.pass(loadTime)
		c.requireEverywhere("1")
	})
}

func TestGetAfterInvalidateDoesNotJoinTheOldLoad(t *testing.T) {
	runCluster(t, cache.Config{}, func(t *testing.T, c *cluster) {
		old := c.getLater(c.b)
		c.pass(loadTime / 2)
		require.NoError(t, c.change(c.c))
		onOwner, onOther := c.getLater(c.a), c.getLater(c.b)
		require.Equal(t, "0 1 1", <-old+" "+<-onOwner+" "+<-onOther)
		require.EqualValues(t, 2, c.loads.Load())
	})
}

// The second one must not share the messages of the first, which the owner has handled already.
func TestTwoInvalidationsOverlap(t *testing.T) {
	runCluster(t, cache.Config{}, func(t *testing.T, c *cluster) {
		c.Hold("b", "c")
		var changes sync.WaitGroup
		for range 10 {
			changes.Go(func() { assert.NoError(t, c.change(c.b)) })
			c.pass(10 * time.Millisecond)
			changes.Go(func() { c.get(c.a) })
			c.pass(10 * time.Millisecond)
		}
		c.Release("b", "c")
		changes.Wait()
		c.requireEverywhere("10")
	})
}

func TestSetReachesEveryHotCopy(t *testing.T) {
	for _, saveError := range []error{nil, errors.New("the commit was not confirmed")} {
		var source *cluster
		save := func(context.Context, string, []byte) error {
			source.version.Add(1)
			return saveError
		}
		runCluster(t, cache.Config{Save: save}, func(t *testing.T, c *cluster) {
			source = c
			c.makeCopies()
			require.ErrorIs(t, c.b.Set(t.Context(), c.key, []byte("1")), saveError)
			c.requireEverywhere("1")
		})
	}
}

func TestInvalidateOfManyKeys(t *testing.T) {
	runCluster(t, cache.Config{}, func(t *testing.T, c *cluster) {
		for _, n := range []int{20_000, 100_001} {
			c.makeCopies()
			want := fmt.Sprint(c.version.Add(1))
			require.NoError(t, c.b.Invalidate(t.Context(), append(make([]string, n), c.key)...))
			c.requireEverywhere(want)
		}
	})
}

func TestSilentMemberHoldsNoLock(t *testing.T) {
	runCluster(t, cache.Config{}, func(t *testing.T, c *cluster) {
		c.makeCopies()
		c.Cut("b", "c")
		result := make(chan error, 1)
		go func() { result <- c.change(c.b) }()
		c.pass(loadTime)
		require.Equal(t, "1", c.get(c.b))
		require.Empty(t, result)
		require.ErrorContains(t, <-result, `member "c" has not confirmed`)
		require.Contains(t, c.b.Stats().Unreachable, "c")

		ctx, cancel := context.WithTimeout(t.Context(), loadTime)
		defer cancel()
		require.ErrorContains(t, c.b.Invalidate(ctx, "other"), `waits for ["c"]`)

		c.Heal()
		c.pass(3 * time.Second)
		c.requireEverywhere("1")
		require.Empty(t, c.b.Stats().Unreachable)
	})
}

func TestInvalidationOutlivesItsCaller(t *testing.T) {
	runCluster(t, cache.Config{}, func(t *testing.T, c *cluster) {
		c.makeCopies()
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		c.version.Add(1)
		require.ErrorIs(t, c.b.Invalidate(ctx, c.key), context.Canceled)
		c.pass(loadTime)
		c.requireEverywhere("1")
	})
}

func TestCostOfInvalidateDoesNotGrowWhileAMemberIsDown(t *testing.T) {
	runCluster(t, cache.Config{}, func(t *testing.T, c *cluster) {
		allocated := func() uint64 {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			for range 20 {
				require.Error(t, c.change(c.b))
				c.pass(100 * time.Millisecond) // the checks of the member count, too
			}
			runtime.ReadMemStats(&after)
			return after.TotalAlloc - before.TotalAlloc
		}
		c.Crash("a")
		atFirst := allocated()
		require.Error(t, c.b.Invalidate(t.Context(), make([]string, 15_000)...))
		require.Less(t, allocated(), atFirst+1<<20)
	})
}

func TestLongBacklogFollowsTheFirstAnswer(t *testing.T) {
	runCluster(t, cache.Config{}, func(t *testing.T, c *cluster) {
		c.makeCopies()
		c.Cut("b", "a")
		c.version.Add(1)
		require.Error(t, c.b.Invalidate(t.Context(), append(make([]string, 1000), c.key)...))
		require.Equal(t, "0", c.get(c.a))
		c.Heal()
		require.NoError(t, c.b.Invalidate(t.Context(), "other"))
		require.Equal(t, "1", c.get(c.b), "b does not ask a before a has the backlog")
		c.pass(2 * time.Second)
		c.requireEverywhere("1")
		require.Empty(t, c.b.Stats().Unreachable)
	})
}

func TestConfirmedInvalidationIncludesALongBacklog(t *testing.T) {
	runCluster(t, cache.Config{}, func(t *testing.T, c *cluster) {
		c.makeCopies()
		c.Cut("b", "a")
		c.version.Add(1)
		require.Error(t, c.b.Invalidate(t.Context(), append(make([]string, 100), c.key)...))
		c.pass(700 * time.Millisecond) // a check of a is lost, and has not timed out yet
		c.Heal()
		require.NoError(t, c.b.Invalidate(t.Context(), "other"))
		require.NoError(t, c.b.Close())
		c.pass(5 * time.Second)
		require.Equal(t, "1", c.get(c.a))
	})
}
