package cache_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/cache"
)

func TestTTLOfALoadHoldsOnAllNodes(t *testing.T) {
	for ttl, want := range map[time.Duration]time.Duration{5 * time.Second: 5 * time.Second, time.Hour: 10 * time.Second} {
		var source *cluster
		load := func(ctx context.Context, key string) ([]byte, time.Duration, error) {
			value, err := source.load(ctx, key)
			return value, ttl, err
		}
		runCluster(t, cache.Config{LoadWithTTL: load, TTL: 10 * time.Second}, func(t *testing.T, c *cluster) {
			source = c
			c.makeCopies()
			c.version.Add(1)
			c.pass(want*3/4 - c.Elapsed())
			c.requireEverywhere("0")
			c.pass(want/4 + 10*time.Millisecond)
			c.requireEverywhere("1")
		})
	}
}

func TestCopyObeysTheShorterTTLOfItsNode(t *testing.T) {
	for loadErr, ttl := range map[error]time.Duration{nil: 10 * time.Second, cache.ErrNotFound: 2 * time.Second} {
		runCluster(t, cache.Config{TTL: time.Hour, NotFoundTTL: time.Hour}, func(t *testing.T, c *cluster) {
			c.onLoad(func() error { return loadErr })
			c.Crash("c")
			node := must(cache.Start(cache.Config{
				Load: c.load, TTL: 10 * time.Second, NotFoundTTL: 2 * time.Second,
				Transport: c.Restart("c", nil), Members: []string{"a", "b", "c"},
			}))
			defer node.Close()
			fetchesOf20Reads := func() uint64 {
				before := node.Stats().Fetches
				for range 20 {
					require.ErrorIs(t, c.getError(node), loadErr)
				}
				return node.Stats().Fetches - before
			}
			fetchesOf20Reads()
			c.pass(ttl / 2)
			require.Zero(t, fetchesOf20Reads())
			c.pass(ttl / 2)
			require.EqualValues(t, 20, fetchesOf20Reads())
		})
	}
}

func TestValueWithoutLifetimeIsLoadedEachTime(t *testing.T) {
	for _, ttl := range []time.Duration{-1 << 63, 0, 1} {
		load := func(context.Context, string) ([]byte, time.Duration, error) { return []byte("v"), ttl, nil }
		runCluster(t, cache.Config{LoadWithTTL: load}, func(t *testing.T, c *cluster) {
			for range 20 {
				require.Equal(t, "v", c.get(c.b))
			}
			require.EqualValues(t, 20, c.a.Stats().Loads)
		})
	}
}

func TestAgeIncludesTheWayFromTheOwner(t *testing.T) {
	runCluster(t, cache.Config{}, func(t *testing.T, c *cluster) {
		c.get(c.a)
		const delay = 500 * time.Millisecond
		c.Hold("a", "c")
		time.AfterFunc(delay, func() { c.Release("a", "c") })
		item, err := c.c.Get(t.Context(), c.key)
		require.NoError(t, err)
		require.GreaterOrEqual(t, item.Age, loadTime+delay)
		require.Less(t, item.Age, 2*loadTime+delay)
	})
}

func TestTwoLoadFunctionsAreRefused(t *testing.T) {
	_, err := cache.Start(cache.Config{Load: new(database).read, LoadWithTTL: new(service).load})
	require.ErrorIs(t, err, cache.ErrInvalid)
	require.ErrorContains(t, err, "Config.LoadWithTTL")
}

func TestFullCacheKeepsTheStaleValueThatIsInUse(t *testing.T) {
	isLoaded := false
	load := func(_ context.Context, key string) ([]byte, error) {
		if strings.HasPrefix(key, "other") {
			return make([]byte, 4000), nil
		}
		if isLoaded {
			return nil, errSourceDown
		}
		isLoaded = true
		return []byte("v"), nil
	}
	runCluster(t, cache.Config{Load: load, MaxBytes: 64 << 10, StaleOnError: time.Hour}, func(t *testing.T, c *cluster) {
		require.NoError(t, c.a.SetMembers([]string{"a"}))
		c.get(c.a)
		c.pass(time.Minute)
		for i := range 50 {
			require.Equal(t, "v", c.get(c.a))
			_, err := c.a.Get(t.Context(), fmt.Sprint("other", i))
			require.NoError(t, err)
		}
	})
}
