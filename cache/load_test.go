package cache_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/cache"
	"github.com/parley-go/parley/internal/callerror"
)

func TestOneLoadInTheCluster(t *testing.T) {
	runCluster(t, cache.Config{}, func(t *testing.T, c *cluster) {
		c.onLoad(func() error {
			c.pass(8 * time.Second) // much longer than PeerTimeout
			return nil
		})
		var callers sync.WaitGroup
		for i := range 60 {
			callers.Go(func() { c.get(c.nodes()[i%3]) })
		}
		callers.Wait()
		require.EqualValues(t, 1, c.loads.Load())
		require.EqualValues(t, 1, c.b.Stats().Fetches)
	})
}

func TestNotFoundIsLoadedOnce(t *testing.T) {
	runCluster(t, cache.Config{StaleOnError: time.Hour}, func(t *testing.T, c *cluster) {
		c.onLoad(func() error { return fmt.Errorf("no row: %w", cache.ErrNotFound) })
		for i := range 100 {
			require.ErrorIs(t, c.getError(c.nodes()[i%3]), cache.ErrNotFound)
		}
		require.EqualValues(t, 1, c.loads.Load())
		c.onLoad(func() error { return nil })
		c.pass(10 * time.Second)
		c.requireEverywhere("0")
	})
}

func TestPanicInLoadLeavesNoKeyStuck(t *testing.T) {
	runCluster(t, cache.Config{}, func(t *testing.T, c *cluster) {
		for reason, fail := range map[string]func() error{
			"panic: oh":           func() error { panic("oh") },
			"ended its goroutine": func() error { runtime.Goexit(); return nil },
			"10s (LoadTimeout)":   func() error { c.pass(time.Minute); return nil },
			"database is down":    func() error { return errors.New("database is down") },
		} {
			c.onLoad(fail)
			require.ErrorContains(t, c.getError(c.a), reason)
			require.ErrorContains(t, c.getError(c.c), reason)
		}
		require.EqualValues(t, 8, c.loads.Load(), "an error is not tried on another node")
		c.onLoad(func() error { return nil })
		c.requireEverywhere("0")
		c.pass(time.Minute)
		require.Zero(t, c.a.Stats().Loading)
	})
}

func TestFirstCallerCancels(t *testing.T) {
	for i := range 3 {
		runCluster(t, cache.Config{}, func(t *testing.T, c *cluster) {
			node := c.nodes()[i]
			ctx, cancel := context.WithTimeout(t.Context(), loadTime/2)
			defer cancel()
			first := make(chan error, 1)
			go func() {
				_, err := node.Get(ctx, c.key)
				first <- err
			}()
			c.Wait()
			require.Equal(t, "0", c.get(node))
			require.ErrorIs(t, <-first, context.DeadlineExceeded)
			require.EqualValues(t, 1, c.loads.Load())
		})
	}
}

func TestKeyInUseIsReloadedBeforeItExpires(t *testing.T) {
	runCluster(t, cache.Config{}, func(t *testing.T, c *cluster) {
		c.makeCopies()
		for range 300 {
			c.pass(time.Second)
			began := c.Elapsed()
			item, err := c.c.Get(t.Context(), c.key)
			require.NoError(t, err)
			require.Less(t, item.Age, time.Minute)
			require.Less(t, c.Elapsed()-began, loadTime)
		}
		require.InDelta(t, 6, c.loads.Load(), 1)
		c.version.Add(1)
		c.pass(time.Minute)
		c.requireEverywhere("1")
	})
}

func TestStaleValuesWhileTheSourceIsDown(t *testing.T) {
	for _, end := range []func(*cluster){
		func(c *cluster) { c.pass(time.Minute) },
		func(c *cluster) { require.NoError(c.T(), c.change(c.c)) },
	} {
		runCluster(t, cache.Config{StaleOnError: time.Minute}, func(t *testing.T, c *cluster) {
			c.makeCopies()
			c.onLoad(func() error { return errors.New("down") })
			c.pass(time.Minute)
			for i := range 30 {
				item, err := c.nodes()[i%3].Get(t.Context(), c.key)
				require.NoError(t, err)
				require.True(t, item.Stale)
				require.Greater(t, item.Age, time.Minute)
			}
			require.EqualValues(t, 2, c.loads.Load())
			end(c)
			for _, node := range c.nodes() {
				require.ErrorContains(t, c.getError(node), "down")
			}
		})
	}
}

func TestFloodOfKeysIsRejected(t *testing.T) {
	runCluster(t, cache.Config{MaxLoads: 5}, func(t *testing.T, c *cluster) {
		var callers sync.WaitGroup
		for i := range 200 {
			callers.Go(func() { _, _ = c.c.Get(t.Context(), fmt.Sprint("flood", i)) })
		}
		c.pass(loadTime / 2)
		for _, node := range c.nodes() {
			err := c.getError(node)
			require.ErrorIs(t, err, cache.ErrBusy)
			require.True(t, callerror.IsRejected(err))
		}
		callers.Wait()
		require.EqualValues(t, 15, c.loads.Load())
		c.requireEverywhere("0")
	})
}

func TestTooLarge(t *testing.T) {
	load := func(context.Context, string) ([]byte, error) { return make([]byte, 9<<20), nil }
	runCluster(t, cache.Config{Load: load}, func(t *testing.T, c *cluster) {
		require.ErrorIs(t, c.getError(c.b), cache.ErrTooLarge)
		_, err := c.b.Get(t.Context(), strings.Repeat("k", 4097))
		require.ErrorContains(t, err, "4097 bytes, the limit is 4096")
		require.Empty(t, c.b.Stats().Unreachable)
	})
}

func TestValueThatExceedsAMessageIsLoadedByTheCaller(t *testing.T) {
	load := func(context.Context, string) ([]byte, error) { return make([]byte, 5<<20), nil }
	runCluster(t, cache.Config{Load: load}, func(t *testing.T, c *cluster) {
		for range 2 {
			require.Equal(t, 5<<20, len(c.get(c.c)))
		}
		require.EqualValues(t, 1, c.c.Stats().Fetches)
		require.Zero(t, c.b.Stats().Loads)
		require.Empty(t, c.c.Stats().Unreachable)
	})
}

func TestCloseEndsCalls(t *testing.T) {
	for i := range 2 {
		runCluster(t, cache.Config{}, func(t *testing.T, c *cluster) {
			node := c.nodes()[i]
			time.AfterFunc(loadTime/2, func() { node.Close() })
			require.ErrorIs(t, c.getError(node), cache.ErrClosed)
			require.ErrorIs(t, c.getError(node), cache.ErrClosed)
			require.ErrorIs(t, c.change(node), cache.ErrClosed)
			require.Less(t, c.Elapsed(), loadTime)
		})
	}
}

func TestAnEmptyValueIsNilOnlyFromAnotherNode(t *testing.T) {
	load := func(context.Context, string) ([]byte, error) { return []byte{}, nil }
	runCluster(t, cache.Config{Load: load}, func(t *testing.T, c *cluster) {
		for _, node := range c.nodes() {
			item, err := node.Get(t.Context(), c.key)
			require.NoError(t, err)
			require.Empty(t, item.Value)
			require.Equal(t, node != c.a, item.Value == nil)
		}
	})
}
