package numbers

import (
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/testkit/extremes"
	"github.com/parley-go/parley/ratelimit"
	"github.com/parley-go/parley/ratelimit/shared"
	"github.com/parley-go/parley/transport/sim"
)

func ratelimitSubjects() []subject {
	limit := ratelimit.Per(100, time.Second)
	newLimiter := func(l ratelimit.Limit) (*ratelimit.Limiter, error) { return ratelimit.New(l, 1) }
	newWarm := func(c ratelimit.WarmConfig) (*ratelimit.Limiter, error) { return ratelimit.NewWarm(limit, 30, c) }
	newWindow := func(c ratelimit.WindowConfig) (*ratelimit.Window, error) { return ratelimit.NewWindow(limit, c) }
	newLeaky := func(c ratelimit.LeakyConfig) (*ratelimit.Leaky, error) { return ratelimit.NewLeaky(limit, c) }
	return []subject{
		extremes.Subject[ratelimit.Limit]{
			Bases:     []ratelimit.Limit{limit},
			Accepts:   acceptedBy(newLimiter),
			Work:      inBubble(func(t *testing.T, l ratelimit.Limit) int { return events(t, must(newLimiter(l)).Decide) }),
			NotLimits: []string{"Period"},
		},
		extremes.Subject[ratelimit.WarmConfig]{
			Accepts:   acceptedBy(newWarm),
			Work:      inBubble(func(t *testing.T, c ratelimit.WarmConfig) int { return events(t, must(newWarm(c)).Decide) }),
			NotLimits: []string{"Period"},
		},
		extremes.Subject[ratelimit.WindowConfig]{
			Accepts: acceptedBy(newWindow),
			Work:    inBubble(func(t *testing.T, c ratelimit.WindowConfig) int { return events(t, must(newWindow(c)).Decide) }),
		},
		extremes.Subject[ratelimit.LeakyConfig]{
			Accepts: acceptedBy(newLeaky),
			Work:    inBubble(func(t *testing.T, c ratelimit.LeakyConfig) int { return queueUp(t, must(newLeaky(c))) }),
		},
		extremes.Subject[ratelimit.KeyedConfig]{
			Bases:     []ratelimit.KeyedConfig{{Limit: limit}},
			Accepts:   acceptedBy(ratelimit.NewKeyed[int]),
			Work:      inBubble(useKeyedLimiter),
			NotLimits: []string{"Limit.Period"},
		},
		extremes.Subject[shared.Config]{
			Bases: []shared.Config{{Limit: limit}},
			Accepts: func(c shared.Config) bool {
				node := loneNode()
				defer node.Close()
				c.Transport, c.Ring = node, ringOf("a")
				return starts(shared.Start(c))
			},
			Work:      simulated(useSharedLimiter),
			NotLimits: []string{"Limit.Period"},
		},
	}
}

// events returns how many of 500 events are allowed in 2.5 s.
func events(t *testing.T, decide func(now time.Time, n int) ratelimit.Decision) int {
	return count(500, func(int) bool {
		sleep(5 * time.Millisecond)
		d := decide(time.Now(), 1)
		if d.Remaining < 0 || d.Remaining > d.Burst || d.Allowed != (d.RetryAfter == 0) || d.RetryAfter < 0 {
			t.Fatalf("the decision contradicts itself: %+v", d)
		}
		return d.Allowed
	})
}

func useKeyedLimiter(t *testing.T, c ratelimit.KeyedConfig) (allowed int) {
	keyed := must(ratelimit.NewKeyed[int](c))
	for key := range 2 {
		allowed += events(t, func(now time.Time, n int) ratelimit.Decision { return keyed.Decide(now, key, n) })
	}
	return allowed
}

func queueUp(t *testing.T, leaky *ratelimit.Leaky) int {
	var allowed atomic.Int64
	var callers sync.WaitGroup
	for range 200 {
		callers.Go(func() {
			if leaky.Wait(t.Context()) == nil {
				allowed.Add(1)
			}
		})
	}
	callers.Wait()
	return int(allowed.Load())
}

func useSharedLimiter(t *testing.T, w *sim.World, c shared.Config) int {
	var limiters []*shared.Limiter
	for _, name := range abc[:2] {
		c.Transport, c.Ring = w.Join(name), ringOf(abc[:2]...)
		limiter := must(shared.Start(c))
		defer limiter.Close()
		limiters = append(limiters, limiter)
	}
	sleep(2 * max(time.Second, c.Lease))
	return count(40, func(i int) bool {
		sleep(20 * time.Millisecond)
		d, err := limiters[i%2].Take(t.Context(), strconv.Itoa(i%5), 1)
		require.GreaterOrEqual(t, d.RetryAfter, time.Duration(0))
		return err == nil && d.Allowed
	})
}
