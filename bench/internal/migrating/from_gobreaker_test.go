package migrating

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sony/gobreaker/v2"

	"github.com/parley-go/parley/breaker"
)

const d = 2 * time.Second // the page's name for a duration

var (
	staysClosed           = difference{"more attempts, more time, fewer notices", "Calls that the caller cancels do not count as failures"}
	noAttempt             = difference{"fewer attempts", "If the context has already ended"}
	noAttemptNorRejection = difference{"fewer attempts, fewer notices", noAttempt.sentence}
)

var fromGobreaker = []translation{
	{
		name: "defaults",
		peer: withGobreaker(gobreaker.Settings{Name: "db"}),
		parley: func(_ *testing.T, s *service) client {
			return guarded(must(breaker.New(breaker.Config{Name: "db"})), s)
		},
		differences: differences{
			shortOutage:   {"fewer errors, more attempts, more time, fewer notices", "it stays open for up to 50 ms at first"},
			lastingOutage: {"more attempts, more time, fewer notices", "the breaker opens after 20 failures in a row"},
			cancellation:  staysClosed,
			endedContext:  noAttemptNorRejection,
		},
	},
	{
		name:   "Timeout and MaxRequests",
		peer:   withGobreaker(gobreaker.Settings{Timeout: d, MaxRequests: 3}),
		parley: withBreaker(breaker.Config{Consecutive: 6, OpenFor: d, MaxOpenFor: d, DisableJitter: true, Probes: 3}),
		differences: differences{
			cancellation: staysClosed,
			endedContext: noAttemptNorRejection,
		},
	},
	{
		name: "a ratio",
		peer: withGobreaker(gobreaker.Settings{Timeout: d, Interval: time.Minute, ReadyToTrip: func(c gobreaker.Counts) bool {
			return c.Requests >= 4 && 2*c.TotalFailures >= c.Requests
		}}),
		parley: withBreaker(breaker.Config{WindowTime: time.Minute, FailureRate: 0.5, MinimumCalls: 4, OpenFor: d, MaxOpenFor: d, DisableJitter: true}),
		differences: differences{
			cancellation: staysClosed,
			endedContext: noAttemptNorRejection,
		},
	},
	{
		name:        "IsSuccessful",
		peer:        withGobreaker(gobreaker.Settings{IsSuccessful: func(error) bool { return true }}),
		parley:      withBreaker(breaker.Config{Classify: func(any, error) breaker.Outcome { return breaker.Success }}),
		differences: differences{endedContext: noAttempt},
	},
	{
		name:        "IsExcluded",
		peer:        withGobreaker(gobreaker.Settings{IsExcluded: func(error) bool { return true }}),
		parley:      withBreaker(breaker.Config{Classify: func(any, error) breaker.Outcome { return breaker.Ignored }}),
		differences: differences{endedContext: noAttempt},
	},
	{
		name: "OnStateChange",
		peer: func(t *testing.T, s *service) client {
			return withGobreaker(gobreaker.Settings{Timeout: d, OnStateChange: func(_ string, _, to gobreaker.State) {
				if to == gobreaker.StateOpen {
					s.notices.Add(1)
				}
			}})(t, s)
		},
		parley: func(t *testing.T, s *service) client {
			b := must(breaker.New(sixFailures))
			go noticeOpenings(t.Context(), b, s)
			synctest.Wait()
			return guarded(b, s)
		},
		differences: differences{
			cancellation: staysClosed,
			endedContext: noAttemptNorRejection,
		},
	},
}

var sixFailures = breaker.Config{Consecutive: 6, OpenFor: d, MaxOpenFor: d, DisableJitter: true}

func noticeOpenings(ctx context.Context, b *breaker.Breaker, s *service) {
	for change := range b.Changes(ctx) {
		if change.To == breaker.Open {
			s.notices.Add(1)
		}
	}
}

// withGobreaker and withBreaker count each rejection as a notice.
func withGobreaker(settings gobreaker.Settings) program {
	return func(_ *testing.T, s *service) client {
		cb := gobreaker.NewCircuitBreaker[T](settings)
		return func(ctx context.Context) error {
			_, err := cb.Execute(func() (T, error) { return T{}, s.call(ctx) })
			if errors.Is(err, gobreaker.ErrOpenState) || errors.Is(err, gobreaker.ErrTooManyRequests) {
				s.notices.Add(1)
			}
			return err
		}
	}
}

func withBreaker(config breaker.Config) program {
	return func(_ *testing.T, s *service) client { return guarded(must(breaker.New(config)), s) }
}

func guarded(b *breaker.Breaker, s *service) client {
	return func(ctx context.Context) error {
		_, err := breaker.Do(ctx, b, func(ctx context.Context) (T, error) { return T{}, s.call(ctx) })
		if errors.Is(err, breaker.ErrOpen) {
			s.notices.Add(1)
		}
		return err
	}
}
