package cache_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/cache"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/sim"
)

// A narrowLink takes 4 s for each call with a body above 32 KiB, one after the other. Smaller ones
// pass them, as in transport/tcp.
type narrowLink struct {
	transport.Transport
	busy chan struct{}
}

func (l *narrowLink) Call(ctx context.Context, to, service string, request []byte) ([]byte, error) {
	response, err := l.Transport.Call(ctx, to, service, request)
	if max(len(request), len(response)) <= 32<<10 {
		return response, err
	}
	select {
	case l.busy <- struct{}{}:
		defer func() { <-l.busy }()
	case <-ctx.Done():
	}
	select {
	case <-time.After(4 * time.Second):
		return response, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// behindNarrowLink runs a test with a node that fetches all keys from another one.
func behindNarrowLink(t *testing.T, test func(*testing.T, *cache.Cache)) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		config := cache.Config{Transport: w.Join("owner"), Members: []string{"owner"}}
		config.Load = func(context.Context, string) ([]byte, error) { return make([]byte, 40_000), nil }
		defer must(cache.Start(config)).Close()
		config.Transport = &narrowLink{w.Join("far"), make(chan struct{}, 1)}
		far := must(cache.Start(config))
		defer far.Close()
		test(w.T(), far)
	})
}

func TestFetchWaitsWhileOtherValuesArrive(t *testing.T) {
	for _, test := range []struct {
		gets, fetched int
		deadline      time.Duration
	}{
		{8, 8, time.Hour},
		{30, 17, time.Hour},      // in a minute and 11 s
		{8, 2, 15 * time.Second}, // in 11 s
	} {
		behindNarrowLink(t, func(t *testing.T, far *cache.Cache) {
			ctx, cancel := context.WithTimeout(t.Context(), test.deadline)
			defer cancel()
			var gets sync.WaitGroup
			for i := range test.gets {
				gets.Go(func() {
					_, err := far.Get(ctx, fmt.Sprint(i))
					assert.NoError(t, err)
				})
			}
			gets.Wait()
			require.EqualValues(t, test.gets-test.fetched, far.Stats().Loads)
		})
	}
}

func TestInvalidationDoesNotWaitBehindLargeBodies(t *testing.T) {
	behindNarrowLink(t, func(t *testing.T, far *cache.Cache) {
		for _, length := range []int{5, 254, 4094, 4096} {
			keys := make([]string, 70_000/length)
			for i := range keys {
				keys[i] = fmt.Sprintf("%0*d", length, i)
			}
			require.NoError(t, far.Invalidate(t.Context(), keys...))
		}
	})
}

// A new connection takes 1.2 s at a round trip of 300 ms.
func TestOnlyTheFirstCallHasTimeToConnect(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		w.Join("silent")
		config := cache.Config{Transport: w.Join("a"), Members: []string{"a", "silent"}}
		config.Load = func(context.Context, string) ([]byte, error) { return nil, nil }
		w.Partition([]string{"a"}, []string{"silent"})
		c := must(cache.Start(config))
		defer c.Close()
		for _, limit := range []time.Duration{1500 * time.Millisecond, time.Second} {
			began := time.Now()
			require.ErrorIs(w.T(), c.Invalidate(w.T().Context(), "key"), context.DeadlineExceeded)
			require.InDelta(w.T(), limit, time.Since(began), float64(time.Millisecond))
		}
	})
}

// A returning minority cannot spare the entries of the majority, because it may not know all keys.
func TestMajorityDropsWhatAFormerMemberOfTheMinorityHasInvalidated(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		var version atomic.Int64
		load := func(context.Context, string) ([]byte, error) { return fmt.Append(nil, version.Load()), nil }
		names := []string{"a", "b", "c", "d", "x", "y", "z"}
		nodes := map[string]*cache.Cache{}
		for _, name := range names {
			nodes[name] = must(cache.Start(cache.Config{Load: load, TTL: time.Hour, Transport: w.Join(name), Members: names}))
			defer nodes[name].Close()
		}
		announce := func(members []string) {
			for _, name := range members {
				require.NoError(w.T(), nodes[name].SetMembers(members))
			}
			time.Sleep(3 * time.Second)
		}
		requireNewValues := func() {
			for i := range 20 {
				item := must(nodes["a"].Get(w.T().Context(), fmt.Sprint(i)))
				require.Equal(w.T(), fmt.Sprint(version.Load()), string(item.Value))
			}
		}
		requireNewValues()
		w.Partition(names[:4], names[4:6], names[6:])
		announce(names[:4])
		announce(names[4:6])
		announce(names[6:])
		version.Add(1)
		require.NoError(w.T(), nodes["z"].InvalidateAll(w.T().Context()))
		w.Crash("z")
		w.Heal()
		announce(names[:6])
		requireNewValues()
	})
}
