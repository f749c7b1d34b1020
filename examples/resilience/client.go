package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/retry"
)

// noGuard is a breaker.Guard that allows every call.
type noGuard struct{}

func (noGuard) Acquire(context.Context) (breaker.Permit, error) { return breaker.Permit{}, nil }

type client struct {
	policy  retry.Policy
	breaker breaker.Guard
	server  *server
}

// newClient returns a client with a server of its own.
func newClient(protections []string) (*client, error) {
	c := &client{
		policy: retry.Policy{
			Attempts:       4,
			AttemptTimeout: 200 * time.Millisecond,
			Backoff:        retry.Exponential{Initial: 10 * time.Millisecond, Max: 100 * time.Millisecond},
		},
		breaker: noGuard{}, server: &server{limit: noGuard{}},
	}
	for _, name := range protections {
		var err error
		switch name {
		case withBudget:
			c.policy.Budget, err = retry.NewBudget(retry.BudgetConfig{})
		case withBreaker:
			c.breaker, err = breaker.New(breaker.Config{
				WindowTime: 200 * time.Millisecond, OpenFor: 100 * time.Millisecond, MaxOpenFor: 200 * time.Millisecond,
				Classify: classify,
			})
		case withLimit:
			c.server.limit, err = breaker.NewAdaptive(breaker.AdaptiveConfig{
				Min:     12, // twice the usual number of concurrent calls
				WaitFor: 20 * time.Millisecond,
			})
		}
		if err != nil {
			return nil, err
		}
	}
	return c, nil
}

// errBusy is the answer of a server at its limit, like status 429.
var errBusy = errors.New("the server is busy")

// classify tells the breaker that a busy server is not down.
func classify(_ any, err error) breaker.Outcome {
	if err == nil || errors.Is(err, errBusy) {
		return breaker.Success
	}
	return breaker.Failure
}

// request sends one request: retry around breaker around the call.
func (c *client) request(ctx context.Context, count *counts, random *rand.Rand) error {
	return retry.Run(ctx, c.policy, func(ctx context.Context) error {
		return breaker.Run(ctx, c.breaker, func(ctx context.Context) error {
			count[called].Add(1)
			defer delay(random)
			return c.server.handle(ctx, random)
		})
	})
}

// delay sleeps for up to a millisecond. It keeps two calls from acting at the same instant,
// when their order would depend on the scheduler and not on the seed.
func delay(random *rand.Rand) { time.Sleep(time.Duration(random.Int64N(int64(time.Millisecond)))) }

// A server handles 500 calls a second, in the order in which they arrive. Each takes 20 ms. Like most
// servers, it does not notice when a client stops waiting.
type server struct {
	limit     breaker.Guard
	down      atomic.Bool
	mu        sync.Mutex
	nextStart time.Time // when the server can start the next call; guarded by mu
}

func (s *server) handle(ctx context.Context, random *rand.Rand) error {
	if s.down.Load() {
		return errors.New("connection refused")
	}
	err := breaker.Run(ctx, s.limit, func(ctx context.Context) error {
		delay(random)
		s.mu.Lock()
		if now := time.Now(); s.nextStart.Before(now) {
			s.nextStart = now
		}
		done := time.After(time.Until(s.nextStart) + 20*time.Millisecond)
		s.nextStart = s.nextStart.Add(time.Second / 500)
		s.mu.Unlock()
		select {
		case <-done:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	if errors.Is(err, breaker.ErrRejected) {
		return errBusy
	}
	return err
}
