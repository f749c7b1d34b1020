// Package retry_test compares the retries and hedges of parley with cenkalti/backoff,
// avast/retry-go, sethvargo/go-retry and failsafe-go.
//
// All implementations allow three attempts without delay. What can be created once is
// created before the measurement:
//
//   - retry-go binds a retrier to one context. retry-go-fixed uses one retrier for all
//     calls, and retry-go creates one for each call, as a context for each call requires.
//   - backoff and go-retry need a new back-off for each call, because it has state.
//   - failsafe runs without a context, because that is faster.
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
	{"retry-go-fixed", func(ctx context.Context, f function) func() (int, error) {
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
	{"failsafe", func(_ context.Context, f function) func() (int, error) {
		executor := failsafe.With(retrypolicy.NewBuilder[int]().WithMaxAttempts(3).Build())
		return func() (int, error) { return executor.Get(f.plain) }
	}},
}

func retrier(ctx context.Context) *avast.RetrierWithData[int] {
	return avast.NewWithData[int](avast.Context(ctx), avast.Attempts(3), avast.Delay(0),
		avast.DelayType(avast.FixedDelay), avast.LastErrorOnly(true))
}

// run measures the function that make returns. Each goroutine calls make for itself.
func run(b *testing.B, name, impl string, make func() func() (int, error)) {
	b.Run(name+"goroutines=1/impl="+impl, func(b *testing.B) {
		b.ReportAllocs()
		op := make()
		for b.Loop() {
			if _, err := op(); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run(name+"goroutines=cpus/impl="+impl, func(b *testing.B) {
		b.ReportAllocs()
		b.RunParallel(func(pb *testing.PB) {
			op := make()
			for pb.Next() {
				if _, err := op(); err != nil {
					b.Error(err)
				}
			}
		})
	})
}

var succeeds = function{
	plain:   func() (int, error) { return 7, nil },
	withCtx: func(context.Context) (int, error) { return 7, nil },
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

// BenchmarkSucceeds measures a call that succeeds at once. Without retries, it takes about
// 1 ns.
func BenchmarkSucceeds(b *testing.B) {
	for _, i := range impls {
		run(b, "", i.name, func() func() (int, error) { return i.make(b.Context(), succeeds) })
	}
}

// BenchmarkFailsTwice measures three attempts without a wait.
func BenchmarkFailsTwice(b *testing.B) {
	for _, i := range impls {
		run(b, "", i.name, func() func() (int, error) { return i.make(b.Context(), failsTwice()) })
	}
}

// BenchmarkBudget measures a call that succeeds at once, with a budget that all goroutines share.
func BenchmarkBudget(b *testing.B) {
	shared, err := retry.NewBudget(retry.BudgetConfig{})
	if err != nil {
		b.Fatal(err)
	}
	ctx, policy := b.Context(), retry.Policy{Budget: shared}
	run(b, "", "parley", func() func() (int, error) {
		return func() (int, error) { return retry.Do(ctx, policy, succeeds.withCtx) }
	})
	executor := failsafe.With(retrypolicy.NewBuilder[int]().WithMaxAttempts(3).WithBudget(budget.New()).Build())
	run(b, "", "failsafe", func() func() (int, error) {
		return func() (int, error) { return executor.Get(succeeds.plain) }
	})
}

// BenchmarkHedge measures a call that succeeds before it is hedged.
func BenchmarkHedge(b *testing.B) {
	ctx, policy := b.Context(), retry.HedgePolicy{After: time.Second}
	run(b, "", "parley", func() func() (int, error) {
		return func() (int, error) { return retry.Hedge(ctx, policy, succeeds.withCtx) }
	})
	executor := failsafe.With(hedgepolicy.NewWithDelay[int](time.Second))
	run(b, "", "failsafe", func() func() (int, error) {
		return func() (int, error) { return executor.Get(succeeds.plain) }
	})
}
