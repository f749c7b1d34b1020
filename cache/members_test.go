package cache_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/cache"
)

func TestNodesThatNameEachOtherAsOwner(t *testing.T) {
	runCluster(t, cache.Config{}, func(t *testing.T, c *cluster) {
		require.NoError(t, c.a.SetMembers([]string{"b"}))
		onA, onB := c.getLater(c.a), c.getLater(c.b)
		require.Equal(t, "00", <-onA+<-onB)
		require.Less(t, c.Elapsed(), 2*loadTime)
	})
}

func TestMembersWithoutThisNode(t *testing.T) {
	runCluster(t, cache.Config{}, func(t *testing.T, c *cluster) {
		c.makeCopies()
		for _, node := range c.nodes() {
			require.NoError(t, node.SetMembers([]string{"b", "a", "b"}))
		}
		c.requireEverywhere("0")
		require.NoError(t, c.change(c.a))
		c.requireEverywhere("1")
		require.NoError(t, c.change(c.c))
		c.requireEverywhere("2")
	})
}

func TestDeadOwnerCostsOneLoad(t *testing.T) {
	for name, fail := range map[string]func(*cluster){
		"crashed": func(c *cluster) { c.Crash("a") },
		"closed":  func(c *cluster) { c.a.Close() },
		"silent":  func(c *cluster) { c.Partition([]string{"a"}, []string{"b", "c"}) },
	} {
		runCluster(t, cache.Config{}, func(t *testing.T, c *cluster) {
			fail(c)
			for range 10 {
				onB, onC := c.getLater(c.b), c.getLater(c.c)
				require.Equal(t, "00", <-onB+<-onC, name)
			}
			require.EqualValues(t, 1, c.loads.Load(), name)
			require.Less(t, c.Elapsed(), 2*time.Second, name)
		})
	}
}

func TestFormerOwnerServesNothingOld(t *testing.T) {
	runCluster(t, cache.Config{}, func(t *testing.T, c *cluster) {
		c.makeCopies()
		require.NoError(t, c.b.SetMembers([]string{"b", "c"}))
		require.NoError(t, c.c.SetMembers([]string{"b", "c"}))
		require.NoError(t, c.change(c.b))
		require.NoError(t, c.c.SetMembers([]string{"a", "b", "c"}))
		require.Equal(t, "1", c.get(c.c))
		c.requireEverywhere("1")
	})
}

func TestInvalidMembersChangeNothing(t *testing.T) {
	runCluster(t, cache.Config{}, func(t *testing.T, c *cluster) {
		for _, names := range [][]string{nil, {"b", ""}, {"b", " c"}} {
			require.ErrorIs(t, c.b.SetMembers(names), cache.ErrInvalid)
		}
		c.get(c.b)
		require.EqualValues(t, 1, c.a.Stats().Loads)
	})
}

func TestSecondCacheOfAServiceIsRefused(t *testing.T) {
	runCluster(t, cache.Config{}, func(t *testing.T, c *cluster) {
		config := cache.Config{Load: c.load, Transport: c.Join("d"), Members: []string{" d"}}
		_, err := cache.Start(config)
		require.ErrorContains(t, err, "white space")
		config.Members = []string{"d"}
		for range 2 { // a failed start and Close free the name
			first, err := cache.Start(config)
			require.NoError(t, err)
			_, err = cache.Start(config)
			require.ErrorIs(t, err, cache.ErrInvalid)
			require.ErrorContains(t, err, "Config.Service")
			require.NoError(t, first.Close())
		}
	})
}

func TestNodeOutsideItsListReturnsNothingOld(t *testing.T) {
	for _, members := range [][]string{{"a", "b"}, {"down"}} { // it fetches; it loads
		runCluster(t, cache.Config{}, func(t *testing.T, c *cluster) {
			require.NoError(t, c.a.SetMembers([]string{"a", "b"}))
			require.NoError(t, c.c.SetMembers(members))
			require.NoError(t, c.Join("down").Close())
			old := c.getLater(c.c)
			c.pass(loadTime / 2)
			require.NoError(t, c.change(c.a))
			require.Equal(t, "1", c.get(c.c))
			require.Equal(t, "0", <-old)
		})
	}
}

func TestCallerWithAShortDeadlineRevealsASilentOwner(t *testing.T) {
	runCluster(t, cache.Config{}, func(t *testing.T, c *cluster) {
		c.Cut("c", "a")
		c.pass(loadTime)
		ctx, cancel := context.WithTimeout(t.Context(), loadTime)
		defer cancel()
		_, err := c.c.Get(ctx, c.key)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		c.pass(1500 * time.Millisecond)
		require.Contains(t, c.c.Stats().Unreachable, "a")
	})
}

func TestNodeThatWasAloneCostsTheOthersOnlyItsKeys(t *testing.T) {
	runCluster(t, cache.Config{}, func(t *testing.T, c *cluster) {
		for _, key := range []string{"other", c.key} {
			c.makeCopies()
			require.NoError(t, c.c.SetMembers([]string{"c"}))
			require.NoError(t, c.c.Invalidate(t.Context(), key))
			require.NoError(t, c.c.SetMembers([]string{"a", "b", "c"}))
			c.pass(loadTime)
			require.Equal(t, key == c.key, c.a.Stats().Entries == 0)
		}
	})
}

func TestReturningMemberDropsWhatARestartedNodeHasInvalidated(t *testing.T) {
	runCluster(t, cache.Config{}, func(t *testing.T, c *cluster) {
		c.makeCopies()
		require.NoError(t, c.c.SetMembers([]string{"b", "c"}))
		require.NoError(t, c.change(c.c))
		require.NoError(t, c.c.Close())
		require.NoError(t, c.b.SetMembers([]string{"b"}))
		c.pass(5 * time.Second)
		require.NoError(t, c.b.SetMembers([]string{"a", "b"}))
		c.pass(loadTime)
		require.Equal(t, "1", c.get(c.a))
	})
}

func TestNodeThatWasAlonePassesOnNoKeyThatTheOthersHaveGot(t *testing.T) {
	runCluster(t, cache.Config{}, func(t *testing.T, c *cluster) {
		require.NoError(t, c.b.InvalidateAll(t.Context()))
		c.makeCopies()
		c.pass(3 * time.Second)
		require.NoError(t, c.b.Invalidate(t.Context(), "other"))
		require.NoError(t, c.c.SetMembers([]string{"c"}))
		require.NoError(t, c.c.SetMembers([]string{"a", "b", "c"}))
		c.pass(time.Second)
		for _, node := range c.nodes() {
			require.Equal(t, 1, node.Stats().Entries)
		}
	})
}

func TestKeysThatAreSentLateGetASecondRound(t *testing.T) {
	runCluster(t, cache.Config{}, func(t *testing.T, c *cluster) {
		c.makeCopies()
		require.NoError(t, c.c.SetMembers([]string{"c"}))
		require.NoError(t, c.change(c.c))
		require.NoError(t, c.c.SetMembers([]string{"b", "c"}))
		c.pass(loadTime)
		require.Equal(t, "0", c.get(c.b), "b copies the old value of a again")
		require.NoError(t, c.c.SetMembers([]string{"a", "b", "c"}))
		c.pass(time.Second)
		c.requireEverywhere("1")
	})
}

func TestNewNodeCostsTheOthersNoCopies(t *testing.T) {
	runCluster(t, cache.Config{}, func(t *testing.T, c *cluster) {
		require.NoError(t, c.change(c.b))
		c.makeCopies()
		members := []string{"a", "b", "c", "d"}
		d := must(cache.Start(cache.Config{Load: c.load, Transport: c.Join("d"), Members: members}))
		defer d.Close()
		require.NoError(t, c.b.SetMembers(members))
		c.pass(time.Second)
		for _, node := range c.nodes() {
			require.Equal(t, 1, node.Stats().Entries)
		}
	})
}

func TestRestartedNodeDropsWhatItHasCopiedFromAReturningMember(t *testing.T) {
	for _, meanwhile := range [][]string{{"b"}, {"b", "d"}} {
		runCluster(t, cache.Config{}, func(t *testing.T, c *cluster) {
			require.NoError(t, c.Join("d").Close())
			c.makeCopies()
			require.NoError(t, c.b.SetMembers([]string{"b", "c"}))
			require.NoError(t, c.c.SetMembers([]string{"b", "c"}))
			require.NoError(t, c.change(c.c))
			c.pass(5 * time.Second)
			c.Crash("c")
			require.NoError(t, c.b.SetMembers(meanwhile))
			all := []string{"a", "b", "c"}
			restarted := must(cache.Start(cache.Config{Load: c.load, Transport: c.Restart("c", nil), Members: all}))
			defer restarted.Close()
			if len(meanwhile) > 1 {
				require.NoError(t, c.b.SetMembers([]string{"b", "c"}))
				c.pass(loadTime)
			}
			for range 20 {
				require.Equal(t, "0", c.get(restarted))
			}
			if len(meanwhile) == 1 {
				require.NoError(t, c.b.SetMembers([]string{"a", "b"}))
				c.pass(loadTime)
			}
			require.NoError(t, c.b.SetMembers(all))
			c.pass(time.Second)
			require.Equal(t, "1", c.get(restarted), meanwhile)
		})
	}
}
