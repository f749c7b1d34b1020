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

func (c cell) adaptive() breaker.Guard {
	gradient := breaker.Gradient{MaxLatency: max(2*c.alone(), min(500*ms, c.timeout/4))}
	config := breaker.AdaptiveConfig{Algorithm: gradient, WaitFor: 3 * time.Second, Waiting: 10_000}
	if c.callers == onlyCancel {
		config.WaitFor = min(config.WaitFor, c.timeout*3/4-gradient.MaxLatency)
	}
	return must(breaker.NewAdaptive(config))
}
