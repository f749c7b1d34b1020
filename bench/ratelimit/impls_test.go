// Package ratelimit_test compares rate limiters. It needs redis-server.
//
// Each limiter is called in its fastest way. The limiter of failsafe-go runs without an executor,
// and throttled and go-limiter use their stores in memory. go.uber.org/ratelimit has only a call
// that blocks, so it is missing where events are denied.
package ratelimit_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/failsafe-go/failsafe-go/ratelimiter"
	"github.com/sethvargo/go-limiter/memorystore"
	"github.com/stretchr/testify/require"
	"github.com/throttled/throttled/v2"
	"github.com/throttled/throttled/v2/store/memstore"
	uber "go.uber.org/ratelimit"
	"golang.org/x/time/rate"

	"github.com/parley-go/parley/ratelimit"
)

// implNames is the order of the columns in the tables.
var implNames = []string{"parley", "x-time", "uber", "failsafe", "throttled", "go-limiter"}

// newLimiters returns a limiter of each implementation. It allows n events in each period. Those
// that have a burst allow burst events at once, and drain has a function that empties their bucket.
func newLimiters(b *testing.B, n, burst int, period time.Duration) (allow, drain map[string]func() bool) {
	ctx := b.Context()
	ours, err := ratelimit.New(ratelimit.Per(n, period), burst)
	require.NoError(b, err)
	xtime := rate.NewLimiter(rate.Limit(float64(n)/period.Seconds()), burst)
	blocking := uber.New(n, uber.Per(period), uber.WithoutSlack)
	smooth := ratelimiter.NewSmooth[any](uint(n), period)
	gcra := newThrottled(b, n, burst, period, 0)
	drain = map[string]func() bool{
		"parley":    func() bool { return ours.AllowN(time.Now(), burst) },
		"x-time":    func() bool { return xtime.AllowN(time.Now(), burst) },
		"throttled": func() bool { return gcra("key", burst) },
	}
	allow = map[string]func() bool{
		"parley":    ours.Allow,
		"x-time":    xtime.Allow,
		"uber":      func() bool { blocking.Take(); return true },
		"failsafe":  smooth.TryAcquirePermit,
		"throttled": func() bool { return gcra("key", 1) },
		"go-limiter": func() func() bool {
			store, err := memorystore.New(&memorystore.Config{Tokens: uint64(n), Interval: period})
			require.NoError(b, err)
			b.Cleanup(func() { _ = store.Close(context.Background()) })
			return func() bool {
				_, _, _, ok, _ := store.Take(ctx, "key")
				return ok
			}
		}(),
	}
	return allow, drain
}

func newThrottled(b *testing.B, n, burst int, period time.Duration, maxKeys int) func(key string, tokens int) bool {
	store, err := memstore.NewCtx(maxKeys)
	require.NoError(b, err)
	limiter, err := throttled.NewGCRARateLimiterCtx(store, throttled.RateQuota{MaxRate: throttled.PerDuration(n, period), MaxBurst: burst - 1})
	require.NoError(b, err)
	ctx := b.Context()
	return func(key string, tokens int) bool {
		limited, _, err := limiter.RateLimitCtx(ctx, key, tokens)
		return !limited && err == nil
	}
}

// newKeyedLimiters returns a function for each implementation that makes a limiter for many keys.
// x/time/rate has none, so its limiters are stored in a map.
func newKeyedLimiters(b *testing.B, n, burst int, period time.Duration, keys int) map[string]func() func(string) bool {
	ctx := b.Context()
	return map[string]func() func(string) bool{
		"parley": func() func(string) bool {
			ours, err := ratelimit.NewKeyed[string](ratelimit.KeyedConfig{Limit: ratelimit.Per(n, period), Burst: burst, MaxKeys: 2 * keys})
			require.NoError(b, err)
			return ours.Allow
		},
		"x-time": func() func(string) bool {
			var mu sync.Mutex
			limiters := map[string]*rate.Limiter{}
			return func(key string) bool {
				mu.Lock()
				l := limiters[key]
				if l == nil {
					l = rate.NewLimiter(rate.Limit(float64(n)/period.Seconds()), burst)
					limiters[key] = l
				}
				mu.Unlock()
				return l.Allow()
			}
		},
		"throttled": func() func(string) bool {
			gcra := newThrottled(b, n, burst, period, 0)
			return func(key string) bool { return gcra(key, 1) }
		},
		"go-limiter": func() func(string) bool {
			store, err := memorystore.New(&memorystore.Config{Tokens: uint64(burst), Interval: period, InitialAlloc: keys})
			require.NoError(b, err)
			b.Cleanup(func() { _ = store.Close(context.Background()) })
			return func(key string) bool {
				_, _, _, ok, _ := store.Take(ctx, key)
				return ok
			}
		},
	}
}
