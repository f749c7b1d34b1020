package ratelimit_test

import (
	"context"
	"fmt"
	"log"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/ratelimit"
)

// Each user may have 1,000 words an hour, in questions and answers together. The length of an answer
// is known only afterwards. So the second answer exceeds the limit, and the user has to wait until
// that debt is paid.
func ExampleKeyed_Charge() {
	words, err := ratelimit.NewKeyed[string](ratelimit.KeyedConfig{Limit: ratelimit.Per(1000, time.Hour), Burst: 1000})
	if err != nil {
		log.Fatal(err)
	}
	ask := func(user, question string) string {
		d := words.Decide(time.Now(), user, max(1, len(strings.Fields(question))))
		if d.RetryAfter == ratelimit.Never {
			return "the question is too long"
		}
		if !d.Allowed {
			return fmt.Sprint("try again in ", d.RetryAfter.Round(time.Hour))
		}
		answer := strings.Repeat("word ", 990) // stands for the call of a model
		words.Charge(user, len(strings.Fields(answer)))
		return "answered"
	}
	for range 3 {
		fmt.Println(ask("ann", "What is consensus?"))
	}
	// Output:
	// answered
	// answered
	// try again in 1h0m0s
}

// tenASecond also has a burst of ten.
var tenASecond = ratelimit.KeyedConfig{Limit: ratelimit.Per(10, time.Second)}

// forBothKindsOfKeys runs a test for the key "a" under the common limit, and under an equal one of its own.
func forBothKindsOfKeys(t *testing.T, limit ratelimit.Limit, burst int, test func(*testing.T, *ratelimit.Keyed[string])) {
	runInBubble(t, "common limit", func(t *testing.T) {
		test(t, newKeyed(t, ratelimit.KeyedConfig{Limit: limit, Burst: burst}))
	})
	runInBubble(t, "custom limit", func(t *testing.T) {
		k := newKeyed(t, ratelimit.KeyedConfig{})
		require.NoError(t, k.SetKeyLimit("a", limit, burst))
		test(t, k)
	})
}

// timeToToken returns how long a key has to wait for a token. If it has one, timeToToken takes it.
func timeToToken(k *ratelimit.Keyed[string], key string) time.Duration {
	return k.Decide(time.Now(), key, 1).RetryAfter
}

func TestChargeLeavesADebt(t *testing.T) {
	forBothKindsOfKeys(t, tenASecond.Limit, 10, func(t *testing.T, k *ratelimit.Keyed[string]) {
		k.Charge("a", 4)
		require.Equal(t, 6, k.Decide(time.Now(), "a", 0).Remaining)
		time.Sleep(time.Hour) // a full bucket saves nothing up
		k.Charge("a", 609)
		require.Equal(t, time.Minute, timeToToken(k, "a"))
		require.True(t, k.AllowN(time.Now(), "a", 0))
		require.True(t, k.Allow("b"))
		time.Sleep(time.Minute - 1)
		require.False(t, k.AllowN(time.Now().Add(-5*time.Second), "a", 1), "a late caller")
		require.False(t, k.Allow("a"))
		time.Sleep(time.Nanosecond)
		require.True(t, k.Allow("a"))
	})
}

func TestChargeThatDoesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, err := ratelimit.NewKeyed[float64](tenASecond)
		require.NoError(t, err)
		require.True(t, k.AllowN(time.Now(), 1, 4))
		for _, n := range []int{0, -1, math.MinInt} {
			k.Charge(1, n)
			k.Charge(2, n)
		}
		k.Charge(math.NaN(), 100)
		require.Equal(t, 6, k.Decide(time.Now(), 1, 0).Remaining)
		require.Equal(t, ratelimit.KeyedStats{Keys: 1}, k.Stats())
	})
}

func TestChargeWithoutALimitLeavesNoDebt(t *testing.T) {
	forBothKindsOfKeys(t, ratelimit.Unlimited(), 0, func(t *testing.T, k *ratelimit.Keyed[string]) {
		k.Charge("a", math.MaxInt)
		require.NoError(t, k.SetKeyLimit("a", tenASecond.Limit, 10))
		require.True(t, k.AllowN(time.Now(), "a", 10))
	})
}

func TestChargeOfAKnownKeyNeedsNoAllocation(t *testing.T) {
	k := newKeyed(t, tenASecond)
	require.Zero(t, testing.AllocsPerRun(100, func() { k.Charge("a", 1) }))
}

// Each job of a batch waits for one token, runs for a second, and costs 15 more.
func TestChargeDelaysABatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newKeyed(t, tenASecond)
		ctx, cancel := context.WithCancel(t.Context())
		var used atomic.Int64
		var wg sync.WaitGroup
		for range 200 {
			wg.Go(func() {
				if k.Wait(ctx, "a") == nil {
					used.Add(16)
					time.Sleep(time.Second)
					k.Charge("a", 15)
				}
			})
		}
		time.Sleep(100 * time.Second)
		cancel()
		wg.Wait()
		const limit, runningTogether = 10 + 10*100, 20
		require.GreaterOrEqual(t, used.Load(), int64(limit))
		require.LessOrEqual(t, used.Load(), int64(limit+15*runningTogether))
	})
}

func TestChargeDelaysAWaiterBeyondItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, began := newKeyed(t, tenASecond), time.Now()
		k.Charge("a", 20)
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		result := make(chan error)
		go func() { result <- k.WaitN(ctx, "a", 10) }()
		synctest.Wait()
		k.Charge("a", 39)
		require.ErrorIs(t, k.Wait(ctx, "a"), ratelimit.ErrLimited)
		require.Zero(t, time.Since(began), "a new caller fails at once")
		require.ErrorIs(t, <-result, context.DeadlineExceeded)
		require.Equal(t, 3*time.Second, time.Since(began))
		require.Equal(t, 2*time.Second, timeToToken(k, "a"), "the waiter has taken no token")
	})
}

// The waiter and the test wake at the same time, in either order.
func TestChargeDoesNotDelayAWaiterThatIsDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for range 50 {
			k := newKeyed(t, tenASecond)
			k.Charge("a", 10)
			q := &waiters{keyed: k, began: time.Now()}
			q.add(t, t.Context(), "a", "", 1)
			time.Sleep(100 * ms)
			k.Charge("a", 10)
			time.Sleep(time.Minute)
			synctest.Wait()
			require.Equal(t, []time.Duration{100 * ms}, q.at)
		}
	})
}

func TestHugeChargesDoNotOverflow(t *testing.T) {
	const day = 24 * time.Hour
	for limit, longest := range map[ratelimit.Limit]time.Duration{
		ratelimit.Per(1, day):             18 * 365 * day,
		ratelimit.Per(7919, time.Second):  6 * day,
		ratelimit.Per(1e9+7, time.Second): 9 * time.Minute,
	} {
		t.Run(limit.String(), func(t *testing.T) {
			forBothKindsOfKeys(t, limit, 10, func(t *testing.T, k *ratelimit.Keyed[string]) {
				for range 60 { // beyond the end of the fastest bucket's clock
					for range 300 { // enough with 32 bits too
						k.Charge("a", math.MaxInt)
					}
					require.InEpsilon(t, longest, timeToToken(k, "a"), 0.1)
					time.Sleep(time.Minute)
				}
				time.Sleep(timeToToken(k, "a"))
				require.True(t, k.Allow("a"))
			})
		})
	}
}

// The clock of a bucket reaches only so far, and a very high limit makes it short.
func TestDebtIsPaidAfterALongPause(t *testing.T) {
	forBothKindsOfKeys(t, ratelimit.Per(10_000_019, time.Second), 1000, func(t *testing.T, k *ratelimit.Keyed[string]) {
		require.True(t, k.Allow("a"))
		time.Sleep(time.Hour)
		k.Charge("a", 100_000_000)
		time.Sleep(9 * time.Second)
		require.False(t, k.Allow("a"))
		time.Sleep(time.Second)
		require.True(t, k.Allow("a"))
	})
}

func TestChargeDoesNotTurnAWrongTimeIntoADebt(t *testing.T) {
	forBothKindsOfKeys(t, tenASecond.Limit, 10, func(t *testing.T, k *ratelimit.Keyed[string]) {
		require.True(t, k.AllowN(time.Now().Add(24*time.Hour), "a", 10))
		k.Charge("a", 9)
		require.Equal(t, time.Second, timeToToken(k, "a"))
	})
}

func TestDebtStaysWithItsKeyInAFlood(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newKeyed(t, ratelimit.KeyedConfig{Limit: tenASecond.Limit, MaxKeys: 64})
		k.Charge("a", 36_009)
		for i := range 1000 {
			time.Sleep(10 * ms)
			require.True(t, k.Allow(strconv.Itoa(i)))
		}
		require.Equal(t, time.Hour-10*time.Second, timeToToken(k, "a"))
	})
}

// An evicted key may have fewer tokens than its model, but never more.
func TestEvictedKeysKeepTheirDebts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		random, began := rand.New(rand.NewPCG(1, 9)), time.Now()
		k := newKeyed(t, ratelimit.KeyedConfig{Limit: tenASecond.Limit, MaxKeys: 3})
		models := make([]*model, 12)
		for i := range models {
			models[i] = newModel(tenASecond.Limit, 10)
		}
		allowed := 0
		for step := range 3000 {
			time.Sleep(time.Duration(random.IntN(100)) * ms)
			i, now := random.IntN(len(models)), time.Since(began)
			if k.Allow(strconv.Itoa(i)) {
				require.True(t, models[i].allow(now, 1), "step %d", step)
				allowed++
				i, n := random.IntN(len(models)), random.IntN(60) // the key may have been evicted since its event
				k.Charge(strconv.Itoa(i), n)
				models[i].add(now, -n)
			}
		}
		require.Greater(t, allowed, 50)
		require.LessOrEqual(t, k.Stats().Keys, 3)
		require.Greater(t, k.Stats().EvictedEarly, uint64(20))
	})
}
