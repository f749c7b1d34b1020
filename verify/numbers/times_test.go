package numbers

import (
	"context"
	"math/rand/v2"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/lb"
	"github.com/parley-go/parley/ratelimit"
	"github.com/parley-go/parley/retry"
	"github.com/parley-go/parley/transport/sim"
)

// The tests of this file put whatever computes with measured times through a random history, and
// then check that it works under ordinary load. SIM_SEEDS sets the number of histories.

// A history draws times as a clock with coarse ticks measures them.
type history struct {
	*rand.Rand
	tick time.Duration
}

func forHistories(t *testing.T, n int, test func(t *testing.T, h history)) {
	sim.Seeds(t, n, func(t *testing.T, seed uint64) {
		h := history{Rand: rand.New(rand.NewPCG(seed, 0))}
		h.tick = oneOf(h, 1, 100, 500*time.Microsecond, 15600*time.Microsecond)
		synctest.Test(t, func(t *testing.T) { test(t, h) })
	})
}

func oneOf[T any](h history, values ...T) T { return values[h.IntN(len(values))] }

// phases calls step 50 times in each of 12 phases. Its argument is 0 ns in some phases, and seldom
// more than a tick in others. Long idle times lie between some of them.
func (h history) phases(step func(d time.Duration)) {
	for range 12 {
		most := oneOf(h, 1, 1, h.tick+h.tick/10, 20*time.Millisecond, 5*time.Second)
		for range 50 {
			step(time.Duration(h.Int64N(int64(most))).Truncate(h.tick))
		}
		sleep(oneOf(h, 0, 0, time.Second, time.Hour, 400*day))
	}
}

// callTogether makes up to n calls that take d, and returns how many the guard has let through.
func callTogether(t *testing.T, g breaker.Guard, n int, d time.Duration, result error) int {
	var permits []breaker.Permit
	for range n {
		if permit, err := g.Acquire(t.Context()); err == nil {
			permits = append(permits, permit)
		}
	}
	sleep(d)
	for i := range permits {
		permits[i].Done(t.Context(), result)
	}
	return len(permits)
}

func TestAdaptiveRecoversFromAnyTimes(t *testing.T) {
	forHistories(t, 40, func(t *testing.T, h history) {
		algorithm := oneOf[breaker.Algorithm](h, breaker.Gradient{}, breaker.Gradient{}, breaker.AIMD{})
		adaptive := must(breaker.NewAdaptive(breaker.AdaptiveConfig{Min: 1, Algorithm: algorithm, DisableWaiting: true}))
		h.phases(func(d time.Duration) {
			callTogether(t, adaptive, 1+h.IntN(40), d, oneOf(h, nil, nil, nil, nil, nil, errFailed))
			callTogether(t, adaptive, h.IntN(50)/49, d, context.DeadlineExceeded)
			sleep(10 * time.Millisecond)
			if limit := adaptive.Stats().Limit; limit < 1 || limit > 1000 {
				t.Fatalf("the limit is %d", limit)
			}
		})
		for range 2000 { // longer than Gradient.Remeasure
			callTogether(t, adaptive, 10, 20*time.Millisecond, nil)
		}
		allowed := count(100, func(int) bool { return callTogether(t, adaptive, 10, 20*time.Millisecond, nil) == 10 })
		require.GreaterOrEqual(t, allowed, 80, "only a new measurement of the baseline may reject calls")
	})
}

func TestBreakerRecoversFromAnyTimes(t *testing.T) {
	forHistories(t, 20, func(t *testing.T, h history) {
		b := must(breaker.New(breaker.Config{WindowTime: oneOf(h, 10*time.Millisecond, time.Minute), SlowAfter: time.Second, Seed: h.Uint64()}))
		h.phases(func(d time.Duration) { callTogether(t, b, 2, d, oneOf(h, nil, nil, errFailed)) })
		sleep(2 * time.Minute)
		require.Equal(t, 100, count(100, func(int) bool { return callTogether(t, b, 1, time.Millisecond, nil) == 1 }))
	})
}

func TestBalancerRecoversFromAnyTimes(t *testing.T) {
	forHistories(t, 20, func(t *testing.T, h history) {
		b := must(newBalancer(lb.Config{Ejection: lb.EjectionConfig{LatencyFactor: 3}, Seed: h.Uint64()}))
		call := func(latency func(backend string) time.Duration, result error) (backend string) {
			pick := must(b.Pick(lb.Request{}))
			backend = pick.Backend().Name
			sleep(latency(backend))
			pick.Done(result)
			return backend
		}
		h.phases(func(d time.Duration) {
			call(func(string) time.Duration { return d }, oneOf(h, nil, nil, nil, errFailed))
			for s := range b.Backends() {
				if s.Latency < 0 || !(s.Success >= 0 && s.Success <= 1) {
					t.Fatalf("the status is %+v", s)
				}
			}
		})
		sleep(10 * time.Minute)
		cIsSlow := func(backend string) time.Duration {
			if backend == "c" {
				return 500 * time.Millisecond
			}
			return 50 * time.Millisecond
		}
		callsOfC := func(int) bool { return call(cIsSlow, nil) == "c" }
		count(1000, callsOfC)
		require.Less(t, count(500, callsOfC), 50, "the slow backend is avoided")
		for s := range b.Backends() {
			if s.Name != "c" { // c gets too few calls for an exact average
				require.InEpsilon(t, 50*time.Millisecond, s.Latency, 0.05)
			}
		}
	})
}

func TestHedgeDelayRecoversFromAnyTimes(t *testing.T) {
	forHistories(t, 10, func(t *testing.T, h history) {
		latency := must(retry.NewLatency(retry.LatencyConfig{}))
		h.phases(func(d time.Duration) {
			latency.Observe(oneOf(h, d, d, d, -d, ratelimit.Never))
			delay, ok := latency.HedgeDelay()
			require.True(t, !ok || delay >= time.Millisecond)
		})
		for range 1100 {
			latency.Observe(20 * time.Millisecond)
		}
		delay, _ := latency.HedgeDelay()
		require.InEpsilon(t, 20*time.Millisecond, delay, 0.07)
	})
}

// sometimesWrong returns the present, and seldom a time that is wrong by a year.
func (h history) sometimesWrong() time.Time {
	if h.IntN(200) == 0 {
		return time.Now().Add(oneOf(h, -365*day, 365*day))
	}
	return time.Now()
}

func TestBudgetRecoversFromAnyTimes(t *testing.T) {
	forHistories(t, 20, func(t *testing.T, h history) {
		budget := must(retry.NewBudget(retry.BudgetConfig{MinPerSecond: 1}))
		h.phases(func(d time.Duration) {
			sleep(d)
			budget.AllowN(h.sometimesWrong(), 1)
		})
		allowed := count(200, func(int) bool {
			sleep(100 * time.Millisecond)
			return budget.Allow()
		})
		require.InDelta(t, 20, allowed, 1)
	})
}

// A limiter is a Limiter, or some keys of a Keyed.
type limiter struct {
	decide   func(now time.Time, key int) ratelimit.Decision
	setLimit func(limit ratelimit.Limit, burst int) error
}

func limiterOf(l *ratelimit.Limiter) limiter {
	return limiter{func(now time.Time, _ int) ratelimit.Decision { return l.Decide(now, 1) }, l.SetLimit}
}

func TestLimitersRecoverFromAnyTimesAndLimits(t *testing.T) {
	usual := ratelimit.Per(100, time.Second)
	limits := []ratelimit.Limit{usual, ratelimit.Unlimited(), ratelimit.Per(7_000_000, time.Second), ratelimit.Per(1000, 365*day)}
	for name, newLimiter := range map[string]func() limiter{
		"plain": func() limiter { return limiterOf(must(ratelimit.New(usual, 10))) },
		"warm":  func() limiter { return limiterOf(must(ratelimit.NewWarm(usual, 10, ratelimit.WarmConfig{}))) },
		"keyed": func() limiter {
			k := must(ratelimit.NewKeyed[string](ratelimit.KeyedConfig{Limit: usual, Burst: 10}))
			return limiter{func(now time.Time, key int) ratelimit.Decision { return k.Decide(now, strconv.Itoa(key), 1) }, k.SetLimit}
		},
		"window": func() limiter {
			w := must(ratelimit.NewWindow(usual, ratelimit.WindowConfig{}))
			return limiter{func(now time.Time, _ int) ratelimit.Decision { return w.Decide(now, 1) }, func(ratelimit.Limit, int) error { return nil }}
		},
	} {
		t.Run(name, func(t *testing.T) {
			forHistories(t, 40, func(t *testing.T, h history) {
				l := newLimiter()
				h.phases(func(d time.Duration) {
					sleep(d)
					if h.IntN(30) == 0 {
						limit := oneOf(h, limits...)
						require.NoError(t, l.setLimit(limit, oneOf(h, 1, 10, max(1, limit.Events))))
					}
					l.decide(time.Now(), h.IntN(3))
				})
				require.NoError(t, l.setLimit(usual, 10))
				sleep(time.Minute) // the at most 600 used tokens come back
				require.True(t, l.decide(time.Now(), 0).Allowed, "the first event after a pause")
				l.decide(h.sometimesWrong(), 0)
				l.decide(time.Now().Add(oneOf(h, 0, 100*day)), 0)
				event := func(int) bool {
					sleep(5 * time.Millisecond)
					return l.decide(time.Now(), 0).Allowed
				}
				count(2400, event)
				require.InDelta(t, 500, count(1000, event), 50)
			})
		})
	}
}
