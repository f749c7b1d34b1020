package ratelimit_test

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/ratelimit"
	"github.com/parley-go/parley/ratelimit/internal/windowtest"
)

func newKeyedWindow[K comparable](t *testing.T, limit ratelimit.Limit, maxKeys int) *ratelimit.KeyedWindow[K] {
	t.Helper()
	w, err := ratelimit.NewKeyedWindow[K](ratelimit.KeyedConfig{Limit: limit, MaxKeys: maxKeys})
	require.NoError(t, err)
	return w
}

// runInBubble runs a subtest in virtual time.
func runInBubble(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}

// countConcurrently calls f in n goroutines, and returns how often it has returned true.
func countConcurrently(n int, f func(i int) bool) int {
	var count atomic.Int64
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() {
			if f(i) {
				count.Add(1)
			}
		})
	}
	wg.Wait()
	return int(count.Load())
}

func takeOf(t *testing.T, w ratelimit.Store) func(string, int) windowtest.Decision {
	return func(key string, n int) windowtest.Decision {
		d, err := w.Take(t.Context(), key, n)
		require.NoError(t, err)
		return windowtest.Decision{Allowed: d.Allowed, Remaining: d.Remaining, RetryAfter: d.RetryAfter}
	}
}

func TestKeyedWindowAgreesWithAList(t *testing.T) {
	for _, limit := range windowtest.Limits() {
		for seed := range uint64(3) {
			runInBubble(t, fmt.Sprint(limit, "/seed ", seed), func(t *testing.T) {
				w := newKeyedWindow[string](t, ratelimit.Limit(limit), 3)
				windowtest.Comparison{Take: takeOf(t, w), Limit: limit, Sleep: time.Sleep, Keys: 3, Steps: 2000, Seed: seed}.Run(t)
			})
		}
	}
}

func TestEvictedKeysKeepTheirWindow(t *testing.T) {
	for _, maxKeys := range []int{1, 20} {
		runInBubble(t, fmt.Sprint("MaxKeys ", maxKeys), func(t *testing.T) {
			limit := ratelimit.Per(20, time.Minute)
			w := newKeyedWindow[string](t, limit, maxKeys)
			windowtest.Comparison{Take: takeOf(t, w), Limit: windowtest.Limit(limit), Sleep: time.Sleep, Keys: 50, Steps: 10_000, MayDenyEarly: true}.Run(t)
			require.LessOrEqual(t, w.Stats().Keys, maxKeys)
			require.Positive(t, w.Stats().EvictedEarly)

			time.Sleep(66 * time.Second)
			require.Equal(t, 20, countConcurrently(30, func(int) bool { return w.Allow("new") }), "the flood leaves no trace")
		})
	}
}

// Exactly MaxKeys keys have events at all times, so some shards hold more than their share.
func TestWindowDeniesNoNewKeyUpToMaxKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const newInSlot, maxKeys = 400, 11 * 400
		w := newKeyedWindow[int](t, ratelimit.Per(1, 10*time.Second), maxKeys)
		for slot := range 30 {
			time.Sleep(time.Second)
			require.Equal(t, newInSlot, countConcurrently(newInSlot, func(i int) bool { return w.Allow(slot*newInSlot + i) }))
		}
		require.Equal(t, ratelimit.KeyedStats{Keys: maxKeys, Evicted: 30*newInSlot - maxKeys}, w.Stats())

		countConcurrently(1000, func(i int) bool { return w.Allow(-1 - i) })
		require.Equal(t, maxKeys, w.Stats().Keys)
		require.Positive(t, w.Stats().EvictedEarly)
	})
}

func TestKeyedWindowAtItsBounds(t *testing.T) {
	for _, limit := range []ratelimit.Limit{ratelimit.Per(1, 1), ratelimit.Per(3, time.Second/3), ratelimit.Per(math.MaxInt32-1, 365*24*time.Hour)} {
		runInBubble(t, limit.String(), func(t *testing.T) {
			w := newKeyedWindow[string](t, limit, 0)
			take := func(n int) ratelimit.Decision {
				d, err := w.Take(t.Context(), "k", n)
				require.NoError(t, err)
				return d
			}
			time.Sleep(limit.Period/10 - 1) // the end of a slot
			require.Equal(t, ratelimit.Never, take(math.MaxInt).RetryAfter)
			require.True(t, take(limit.Events).Allowed)
			require.Equal(t, ratelimit.Decision{Allowed: true, Limit: limit, Burst: limit.Events, Policy: "default"}, take(math.MinInt))
			time.Sleep(limit.Period - 1)
			require.False(t, take(1).Allowed)
			time.Sleep(take(1).RetryAfter)
			require.True(t, take(limit.Events).Allowed)
		})
	}
}

func TestCallsThatAKeyedWindowDoesNotCount(t *testing.T) {
	w := newKeyedWindow[float64](t, ratelimit.Per(1, time.Hour), 0)
	unlimited := newKeyedWindow[int](t, ratelimit.Unlimited(), 0)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for range 3 {
		require.True(t, w.Allow(math.NaN()))
		require.True(t, unlimited.Allow(1))
		_, err := w.Take(ended, 1, 1)
		require.ErrorIs(t, err, context.Canceled)
	}
	require.Zero(t, w.Stats())
	require.Zero(t, unlimited.Stats())
}

func TestKeyedWindowAllocatesNothingForAKnownKey(t *testing.T) {
	w := newKeyedWindow[string](t, ratelimit.Per(1000, time.Hour), 0)
	require.Zero(t, testing.AllocsPerRun(100, func() { w.Allow("k") }))
}

func TestInvalidKeyedWindow(t *testing.T) {
	tests := map[string]ratelimit.KeyedConfig{
		"KeyedConfig.Burst is 20: must be 0 or 100":        {Burst: 20},
		"KeyedConfig.Limit.Events is 0: must be from 1":    {Limit: ratelimit.Per(0, time.Hour)},
		"KeyedConfig.Limit.Period is 0s: must be from 1ns": {Limit: ratelimit.Per(5, 0)},
		"KeyedConfig.MaxKeys is -1: must be from 1":        {MaxKeys: -1},
	}
	if strconv.IntSize == 64 {
		tests["must be at most 2^31-1"] = ratelimit.KeyedConfig{Limit: ratelimit.Per(math.MaxInt>>32+1, time.Hour)}
	}
	for text, config := range tests {
		t.Run(text, func(t *testing.T) {
			_, err := ratelimit.NewKeyedWindow[string](config)
			require.ErrorIs(t, err, ratelimit.ErrInvalid)
			require.ErrorContains(t, err, text)
		})
	}
}

func TestMiddlewareWithAWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		handler := ratelimit.Middleware(newKeyedWindow[string](t, ratelimit.Per(100, time.Hour), 0), ratelimit.ByClientIP, http.NotFoundHandler())
		get := func() *httptest.ResponseRecorder {
			w := httptest.NewRecorder()
			handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
			return w
		}
		require.Equal(t, 100, countConcurrently(150, func(int) bool { return get().Code != http.StatusTooManyRequests }))
		time.Sleep(time.Hour)
		header := get().Header()
		require.Equal(t, `"default";q=100;w=3600`, header.Get("RateLimit-Policy"))
		require.Equal(t, `"default";r=0;t=360`, header.Get("RateLimit"))
		require.Equal(t, "360", header.Get("Retry-After"))
	})
}
