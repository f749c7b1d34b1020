package migrating

import (
	"context"
	"errors"
	"math"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v5"
	"github.com/sony/gobreaker/v2"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/retry"
)

var (
	noOptions   = retry.Policy{Attempts: math.MaxInt, MaxElapsed: 15 * time.Minute}
	exponential = retry.Policy{Backoff: retry.Exponential{Initial: 750 * time.Millisecond, Factor: 1.5, Max: 90 * time.Second, Jitter: retry.EqualJitter}}
	constant    = retry.Policy{Backoff: retry.Constant(d)}

	peerConstant = backoff.WithBackOff(backoff.NewConstantBackOff(d))
)

var fromBackoff = []translation{
	{
		name: "no options", random: true,
		peer:        withBackoff(direct),
		parley:      withRetry(direct, waitingLike(exponential, noOptions)),
		differences: differences{endedContext: noAttempt},
	},
	{
		name: "default waits", random: true,
		peer:   withBackoff(direct, backoff.WithMaxTries(5)),
		parley: withRetry(direct, retry.Policy{Attempts: 5}),
		differences: differences{
			shortOutage:   {"more errors, less time", "The default waits are shorter"},
			lastingOutage: {"less time", "The default waits are shorter"},
			endedContext:  noAttempt,
		},
	},
	{
		name:   "default attempts",
		peer:   withBackoff(direct, peerConstant),
		parley: withRetry(direct, constant),
		differences: differences{
			lastingOutage: {"fewer attempts, less time", "The default is 3 attempts"},
			endedContext:  noAttempt,
		},
	},
	{
		name:        "WithMaxTries",
		peer:        withBackoff(direct, peerConstant, backoff.WithMaxTries(5)),
		parley:      withRetry(direct, waitingLike(constant, retry.Policy{Attempts: 5})),
		differences: differences{endedContext: noAttempt},
	},
	{
		name:        "WithMaxElapsedTime",
		peer:        withBackoff(direct, peerConstant, backoff.WithMaxElapsedTime(time.Minute)),
		parley:      withRetry(direct, waitingLike(constant, retry.Policy{Attempts: math.MaxInt, MaxElapsed: time.Minute})),
		differences: differences{endedContext: noAttempt},
	},
	{
		name:        "Permanent",
		peer:        withBackoff(marking(backoff.Permanent)),
		parley:      withRetry(marking(func(err error) error { return retry.Permanent(err) }), noOptions),
		differences: differences{endedContext: noAttempt},
	},
	{
		name:        "RetryAfter",
		peer:        withBackoff(polling(func(error) error { return backoff.RetryAfter(2) })),
		parley:      withRetry(polling(func(err error) error { return retry.After(errors.New("not ready"), 2*time.Second) }), noOptions),
		differences: differences{endedContext: noAttempt},
	},
	{
		name: "WithNotify",
		peer: func(t *testing.T, s *service) client {
			return withBackoff(direct, peerConstant, backoff.WithMaxTries(3), backoff.WithNotify(s.noticeWait))(t, s)
		},
		parley: func(t *testing.T, s *service) client {
			f := s.noticeWait
			policy := retry.Policy{OnRetry: func(ctx context.Context, attempt int, err error, wait time.Duration) { f(err, wait) }}
			return withRetry(direct, waitingLike(constant, policy))(t, s)
		},
		differences: differences{endedContext: noAttempt},
	},
	{
		name:        "around a breaker",
		peer:        backoffAroundBreaker,
		parley:      retryAroundBreaker(retry.Policy{RetryAfter: waitIfRejected}),
		differences: differences{endedContext: noAttempt},
	},
	{
		name:   "around a breaker without RetryAfter",
		peer:   backoffAroundBreaker,
		parley: retryAroundBreaker(retry.Policy{}),
		differences: differences{
			shortOutage:   {"more errors, fewer attempts, less time, fewer notices", "an open `breaker` or a full bulkhead ends the retries"},
			lastingOutage: {"fewer attempts, less time, fewer notices", "an open `breaker` or a full bulkhead ends the retries"},
			endedContext:  noAttempt,
		},
	},
}

func waitIfRejected(err error) time.Duration {
	if errors.Is(err, breaker.ErrRejected) {
		return time.Nanosecond // the backoff is added
	}
	return 0
}

const quickWait = 130 * time.Millisecond // lets the short outage open the breaker

// The translations of gobreaker show how cancellations count, so this breaker excludes them.
var backoffAroundBreaker = withBackoff(
	withGobreaker(gobreaker.Settings{Timeout: d, IsExcluded: func(err error) bool { return errors.Is(err, context.Canceled) }}),
	backoff.WithBackOff(backoff.NewConstantBackOff(quickWait)), backoff.WithMaxTries(30),
)

func retryAroundBreaker(policy retry.Policy) program {
	policy.Attempts = 30
	policy.Backoff = retry.Constant(quickWait)
	return withRetry(withBreaker(sixFailures), policy)
}

func (s *service) noticeWait(_ error, wait time.Duration) { s.notices.Add(wait.Milliseconds()) }

func waitingLike(model, policy retry.Policy) retry.Policy {
	policy.Backoff = model.Backoff
	return policy
}

func direct(_ *testing.T, s *service) client { return s.call }

// marking passes the result of each attempt through mark.
func marking(mark func(err error) error) program {
	return func(_ *testing.T, s *service) client {
		return func(ctx context.Context) error { return mark(s.call(ctx)) }
	}
}

// polling takes an outage for the answer "not yet". As after a 429, the error at hand is then nil.
func polling(askAgain func(err error) error) program {
	return marking(func(err error) error {
		if errors.Is(err, errDown) {
			return askAgain(nil)
		}
		return err
	})
}

func withBackoff(inner program, options ...backoff.RetryOption) program {
	return func(t *testing.T, s *service) client {
		attempt := inner(t, s)
		return func(ctx context.Context) error {
			_, err := backoff.Retry(ctx, func() (T, error) { return T{}, attempt(ctx) }, options...)
			return err
		}
	}
}

func withRetry(inner program, policy retry.Policy) program {
	return func(t *testing.T, s *service) client {
		attempt := inner(t, s)
		return func(ctx context.Context) error {
			_, err := retry.Do(ctx, policy, func(ctx context.Context) (T, error) { return T{}, attempt(ctx) })
			return err
		}
	}
}
