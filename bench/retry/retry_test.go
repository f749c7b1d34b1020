// Package retry_test compares the retries and hedges of parley with those of four libraries.
//
// All implementations allow three attempts without delay. Each call gets a context, as in a server
// whose requests have deadlines. What can be created once is created before the measurement:
//
//   - retry-go binds a retrier to one context, so it creates one for each call. retry-go-fixed
//     uses one retrier for all calls.
//   - backoff and go-retry need a new back-off for each call, because it has state.
//   - failsafe derives an executor from the context of each call. failsafe-fixed uses one
//     executor without a context.
package retry_test

import (
	"context"
	"errors"
	"testing"
	"time"

	avast "github.com/avast/retry-go/v5"
	cenkalti "github.com/cenkalti/backoff/v5"
	"github.com/failsafe-go/failsafe-go"
	"github.com/failsafe-go/failsafe-go/budget"
	"github.com/failsafe-go/failsafe-go/hedgepolicy"
	"github.com/failsafe-go/failsafe-go/retrypolicy"
	"github.com/parley-go/parley/retry"
	sethvargo "github.com/sethvargo/go-retry"
)

var errDown = errors.New("service is down")

// withoutContext marks the columns whose calls cannot have contexts of their own.
const withoutContext = "/without=a context for each call"

// A function has the two signatures that the libraries need, so that none of them needs an
// adapter.
type function struct {
	plain   func() (int, error)
	withCtx func(context.Context) (int, error)
}

// An impl is one implementation. make returns a function for one goroutine that calls f with
// retries. It creates the policy beforehand.
type impl struct {
	name string
	make func(ctx context.Context, f function) func() (int, error)
}

var impls = []impl{
	{"parley", func(ctx context.Context, f function) func() (int, error) {
		policy := retry.Policy{Backoff: retry.Constant(0)}
		return func() (int, error) { return retry.Do(ctx, policy, f.withCtx) }
	}},
	{"backoff", func(ctx context.Context, f function) func() (int, error) {
		return func() (int, error) {
			return cenkalti.Retry(ctx, f.plain, cenkalti.WithBackOff(&cenkalti.ZeroBackOff{}), cenkalti.WithMaxTries(3))
		}
	}},
	{"retry-go", func(ctx context.Context, f function) func() (int, error) {
		return func() (int, error) { return retrier(ctx).Do(f.plain) }
	}},
	{"retry-go-fixed" + withoutContext, func(ctx context.Context, f function) func() (int, error) {
		fixed := retrier(ctx)
		return func() (int, error) { return fixed.Do(f.plain) }
	}},
	{"go-retry", func(ctx context.Context, f function) func() (int, error) {
		none := sethvargo.BackoffFunc(func() (time.Duration, bool) { return 0, false })
		op := func(ctx context.Context) (int, error) {
			value, err := f.withCtx(ctx)
			if err != nil {
				err = sethvargo.RetryableError(err)
			}
			return value, err
		}
		return func() (int, error) { return sethvargo.DoValue(ctx, sethvargo.WithMaxRetries(2, none), op) }
	}},
	{"failsafe", func(ctx context.Context, f function) func() (int, error) {
		executor := failsafe.With(retrypolicy.NewBuilder[int]().WithMaxAttempts(3).Build())
		return func() (int, error) { return executor.WithContext(ctx).Get(f.plain) }
	}},
	{"failsafe-fixed" + withoutContext, func(_ context.Context, f function) func() (int, error) {
		executor := failsafe.With(retrypolicy.NewBuilder[int]().WithMaxAttempts(3).Build())
		return func() (int, error) { return executor.Get(f.plain) }
	}},
}

func retrier(ctx context.Context) *avast.RetrierWithData[int] {
	return avast.NewWithData[int](avast.Context(ctx), avast.Attempts(3), avast.Delay(0),
		avast.DelayType(avast.FixedDelay), avast.LastErrorOnly(true))
}

// compare measures each implementation, first in one goroutine and then in one for each processor.
// Each goroutine calls newFunction for itself.
func compare(b *testing.B, impls []impl, newFunction func() function) {
	for _, i := range impls {
		b.Run("goroutines=1/impl="+i.name, func(b *testing.B) {
			b.ReportAllocs()
			op := i.make(b.Context(), newFunction())
			for b.Loop() {
				if _, err := op(); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
	for _, i := range impls {
		b.Run("goroutines=cpus/impl="+i.name, func(b *testing.B) {
			b.ReportAllocs()
			b.RunParallel(func(pb *testing.PB) {
				op := i.make(b.Context(), newFunction())
				for pb.Next() {
					if _, err := op(); err != nil {
						b.Error(err)
					}
				}
			})
		})
	}
}

func succeeds() function {
	return function{
		plain:   func() (int, error) { return 7, nil },
		withCtx: func(context.Context) (int, error) { return 7, nil },
	}
}

// failsTwice returns a function that succeeds on every third call.
func failsTwice() function {
	n := 0
	f := func() (int, error) {
		if n++; n == 3 {
			n = 0
			return 7, nil
		}
		return 0, errDown
	}
	return function{f, func(context.Context) (int, error) { return f() }}
}

// BenchmarkSucceeds measures a call that succeeds at once.
func BenchmarkSucceeds(b *testing.B) { compare(b, impls, succeeds) }

// BenchmarkFailsTwice measures three attempts without a wait.
func BenchmarkFailsTwice(b *testing.B) { compare(b, impls, failsTwice) }

// BenchmarkBudget measures a call that succeeds at once, with a budget that all goroutines share.
func BenchmarkBudget(b *testing.B) {
	shared, err := retry.NewBudget(retry.BudgetConfig{})
	if err != nil {
		b.Fatal(err)
	}
	policy := retry.Policy{Budget: shared}
	ours := impl{"parley", func(ctx context.Context, f function) func() (int, error) {
		return func() (int, error) { return retry.Do(ctx, policy, f.withCtx) }
	}}
	executor := failsafe.With(retrypolicy.NewBuilder[int]().WithMaxAttempts(3).WithBudget(budget.New()).Build())
	compare(b, append([]impl{ours}, failsafeImpls(executor)...), succeeds)
}

// BenchmarkHedge measures a call that succeeds before it is hedged.
func BenchmarkHedge(b *testing.B) {
	policy := retry.HedgePolicy{After: time.Second}
	ours := impl{"parley", func(ctx context.Context, f function) func() (int, error) {
		return func() (int, error) { return retry.Hedge(ctx, policy, f.withCtx) }
	}}
	executor := failsafe.With(hedgepolicy.NewWithDelay[int](time.Second))
	compare(b, append([]impl{ours}, failsafeImpls(executor)...), succeeds)
}

// failsafeImpls returns the calls through an executor that all goroutines share.
func failsafeImpls(executor failsafe.Executor[int]) []impl {
	return []impl{
		{"failsafe", func(ctx context.Context, f function) func() (int, error) {
			return func() (int, error) { return executor.WithContext(ctx).Get(f.plain) }
		}},
		{"failsafe-fixed" + withoutContext, func(_ context.Context, f function) func() (int, error) {
			return func() (int, error) { return executor.Get(f.plain) }
		}},
	}
}
