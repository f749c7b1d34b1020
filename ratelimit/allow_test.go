package ratelimit_test

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/ratelimit"
)

// Allow has a path of its own. The model tests check AllowN.
func TestAllowEqualsAllowN(t *testing.T) {
	limits := []ratelimit.Limit{ratelimit.Per(7, time.Second), ratelimit.Per(999_999_937, time.Second), ratelimit.Unlimited()}
	pauses := []time.Duration{1, 50 * time.Millisecond, 2 * time.Second, time.Hour}
	for _, warm := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			newLimiter := func() *ratelimit.Limiter {
				l, err := ratelimit.New(limits[0], 3)
				if warm {
					l, err = ratelimit.NewWarm(limits[0], 3, ratelimit.WarmConfig{})
				}
				require.NoError(t, err)
				return l
			}
			got, want, random := newLimiter(), newLimiter(), rand.New(rand.NewPCG(1, 2))
			for step := range 10_000 {
				switch n := random.IntN(100); {
				case n < len(limits):
					require.NoError(t, got.SetLimit(limits[n], 3))
					require.NoError(t, want.SetLimit(limits[n], 3))
				case n < 20:
					time.Sleep(pauses[n%len(pauses)])
				case n < 30: // not after each Allow, because Decide takes the lock
					require.Equal(t, want.Decide(time.Now(), 0), got.Decide(time.Now(), 0), "step %d", step)
				case n < 35:
					want.Reserve().Cancel()
					got.Reserve().Cancel()
				default:
					require.Equal(t, want.AllowN(time.Now(), 1), got.Allow(), "step %d", step)
				}
			}
		})
	}
}

// The clock stands still, so the callers must get exactly the burst.
func TestAllowAndMethodsWithTheLockShareTheBurst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const burst = 100_000
		limit := ratelimit.Per(1000, time.Second)
		l, err := ratelimit.New(limit, burst)
		require.NoError(t, err)
		var allowed atomic.Int64
		var callers sync.WaitGroup
		for _, take := range []func() bool{
			l.Allow, l.Allow,
			func() bool { return l.AllowN(time.Now(), 1) },
			func() bool { return l.SetLimit(limit, burst) == nil && l.Allow() },
		} {
			callers.Go(func() {
				for take() {
					allowed.Add(1)
				}
			})
		}
		callers.Wait()
		require.EqualValues(t, burst, allowed.Load())
	})
}

func TestTimeBeforeTheLastAllowCountsAsTheLatest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, err := ratelimit.New(ratelimit.Per(1, time.Second), 3)
		require.NoError(t, err)
		early := time.Now()
		require.True(t, l.Allow())
		time.Sleep(time.Minute)
		require.True(t, l.Allow())
		time.Sleep(time.Minute)
		require.Equal(t, 2, l.Decide(early, 0).Remaining)
	})
}
