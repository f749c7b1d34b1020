package overload

import (
	"time"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/ratelimit"
	"github.com/parley-go/parley/retry"
)

// This file sets up the guards as the manual teaches.

func (c cell) retryPolicy() retry.Policy { return retry.Policy{AttemptTimeout: c.timeout} }

func (c cell) limit() ratelimit.Limit { return ratelimit.Per(c.capacity, time.Second) }

func (c cell) limiter() ratelimit.Waiter { return must(ratelimit.New(c.limit(), c.workers)) }

func (c cell) keyed() *ratelimit.Keyed[string] {
	return must(ratelimit.NewKeyed[string](ratelimit.KeyedConfig{Limit: c.limit()}))
}

// queue returns the length of a queue. One that sees no deadline has to drain in half of the timeout.
func (c cell) queue() int {
	switch {
	case c.callers == onlyCancel:
		return c.callsIn(c.timeout / 2)
	case c.large:
		return 10_000
	}
	return 0
}

func (c cell) leaky() ratelimit.Waiter {
	return must(ratelimit.NewLeaky(c.limit(), ratelimit.LeakyConfig{Queue: c.queue()}))
}

func (c cell) bulkhead() breaker.Guard {
	return must(breaker.NewBulkhead(breaker.BulkheadConfig{Concurrent: c.workers, Waiting: c.queue()}))
}

const defaultInitial = 20 // of AdaptiveConfig

func (c cell) maxLatency() time.Duration {
	// No limit falls below one call, so one call of each guard has to fit.
	return max(min(500*ms, c.timeout/4), 2*c.alone(), c.timeFor(c.guards))
}

func (c cell) largestInitial() int { return max(c.callsIn(c.maxLatency())/c.guards, 1) }

// initialChoices returns both choices for a slow store on long links, if they differ. The manual
// calls a store slow below 120 writes a second. Long links are those between continents.
func (c cell) initialChoices(s subject) []initialChoice {
	slowAndFar := s.store != nil && c.capacity < 120 && c.roundTrip() >= 100*ms
	if slowAndFar && c.largestInitial() > defaultInitial {
		return []initialChoice{raisedInitial, lowInitial}
	}
	return []initialChoice{""}
}

func (c cell) adaptive() breaker.Guard {
	maxLatency := c.maxLatency()
	initial := c.largestInitial()
	if c.initial != raisedInitial {
		initial = min(initial, defaultInitial)
	}
	config := breaker.AdaptiveConfig{
		Algorithm: breaker.Gradient{MaxLatency: maxLatency},
		Min:       min(initial, defaultInitial), // the highest that the manual allows
		Initial:   initial,
		WaitFor:   min(3*time.Second, c.timeout*7/10-maxLatency),
		Waiting:   10_000,
	}
	if c.large {
		config.WaitTarget = config.WaitFor * 2 / 3
	}
	return must(breaker.NewAdaptive(config))
}

// defaultAdaptive is the only guard of a service that stops a call when its caller gives up.
func (c cell) defaultAdaptive() breaker.Guard {
	return must(breaker.NewAdaptive(breaker.AdaptiveConfig{Min: 1, WaitFor: min(100*ms, c.timeout/4)}))
}

// longWaitAdaptive leaves it to the deadlines to keep the queue short.
func (cell) longWaitAdaptive() breaker.Guard {
	return must(breaker.NewAdaptive(breaker.AdaptiveConfig{Min: 1, WaitFor: 3 * time.Second, Waiting: 10_000}))
}
