package ratelimit_test

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/ratelimit"
)

func TestWithheldTokensDoNotCountAsUsed(t *testing.T) {
	usual := ratelimit.Per(100, time.Second)
	for _, high := range []ratelimit.Limit{ratelimit.Unlimited(), ratelimit.Per(1_000_000, time.Second)} {
		l, err := ratelimit.NewWarm(usual, 30, ratelimit.WarmConfig{})
		require.NoError(t, err)
		require.NoError(t, l.SetLimitAt(start, high, 1_000_000))
		require.True(t, l.AllowN(start, 1))
		require.NoError(t, l.SetLimitAt(start, usual, 30))
		require.InDelta(t, 10, l.Decide(start, 0).Remaining, 1, "after %v", high)
	}
}

func TestAWarmLimiterKeepsUsedAndReservedTokens(t *testing.T) {
	limit := ratelimit.Per(100, time.Second)
	l, err := ratelimit.NewWarm(limit, 30, ratelimit.WarmConfig{})
	require.NoError(t, err)
	require.True(t, l.AllowN(start, 10))
	require.NoError(t, l.SetLimitAt(start, limit, 30))
	require.False(t, l.AllowN(start, 1), "the same limit adds no tokens")

	require.True(t, l.ReserveN(start, 20).OK())
	require.NoError(t, l.SetLimitAt(start, limit, 1)) // withholds nothing
	require.NoError(t, l.SetLimitAt(start, limit, 45))
	require.Equal(t, 15, l.Decide(start, 0).Remaining)
	require.NoError(t, l.SetLimitAt(start, limit, 33))
	require.Equal(t, 3, l.Decide(start, 0).Remaining, "30 tokens are used")
}

func TestWaitersKeepTheirTokensDuringAPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limit := ratelimit.Per(10, time.Second)
		l := newLimiter(t, limit, 1)
		var released atomic.Int64
		var waiters sync.WaitGroup
		for range 100 {
			waiters.Go(func() {
				if l.Wait(t.Context()) == nil {
					released.Add(1)
				}
			})
		}
		synctest.Wait()
		require.NoError(t, l.SetLimit(ratelimit.Per(1, 365*24*time.Hour), 1))
		require.NoError(t, l.SetLimit(limit, 1))
		time.Sleep(3050 * ms)
		soon := released.Load()
		waiters.Wait()
		require.EqualValues(t, 31, soon)
		require.EqualValues(t, 100, released.Load())
	})
}

func TestKeyedRecoversFromAWrongTimeAfterAHigherBurst(t *testing.T) {
	limit := ratelimit.Per(10, time.Second)
	for _, high := range []ratelimit.Limit{ratelimit.Unlimited(), limit} {
		k := newKeyed(t, ratelimit.KeyedConfig{Limit: high, Burst: 100_000})
		require.True(t, k.AllowN(start, "greedy", 100_000))
		require.NoError(t, k.SetLimitAt(start, limit, 1))
		require.Equal(t, high != limit, k.AllowN(after(time.Hour), "greedy", 1), "used tokens stay used")

		now := after(24 * time.Hour)
		require.True(t, k.AllowN(now.Add(time.Hour), "key", 1))
		require.False(t, k.AllowN(now, "key", 1))
		require.True(t, k.AllowN(now.Add(time.Second), "key", 1), "after %v", high)
	}
}
