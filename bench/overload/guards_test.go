package overload

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/failsafe-go/failsafe-go/adaptivelimiter"
	"github.com/failsafe-go/failsafe-go/bulkhead"
	"github.com/failsafe-go/failsafe-go/ratelimiter"
	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/ratelimit"
)

// BenchmarkRateLimit waits for a limit of 100 calls a second, with a burst of 1, before each call. The
// service has room for all calls here. To tune Parley or x/time/rate, the caller gives Wait a shorter
// context. failsafe-go has a parameter for that.
func BenchmarkRateLimit(b *testing.B) {
	compare(b, 10*workers,
		column{"parley", parleyLimit(0), withEachWait(parleyLimit)},
		column{"x-time", xTimeLimit(0), withEachWait(xTimeLimit)},
		column{"failsafe", failsafeLimit(0), withEachWait(failsafeLimit)},
	)
}

// BenchmarkBulkhead lets as many calls run as the service has workers. The tuned Bulkhead of Parley has a
// queue that drains in the longest wait, and parley-long-queue has one of 10,000 calls, which is like
// the unlimited wait of the peers' defaults. The tuned semaphore of x/sync gets a shorter context. The
// default of failsafe-go is its AcquirePermit, which waits.
func BenchmarkBulkhead(b *testing.B) {
	compare(b, workers,
		column{"parley", parleyBulkhead(0), withEachWait(parleyBulkhead)},
		column{"parley-long-queue", parleyBulkhead(100 * time.Second), nil},
		column{"x-sync", xSyncSemaphore(0), withEachWait(xSyncSemaphore)},
		column{"failsafe", failsafeBulkhead(0), withEachWait(failsafeBulkhead)},
	)
}

// BenchmarkAdaptive compares guards that do not know the number of workers. By default, failsafe-go lets no
// call wait. Its tuned settings include that, and each is tried with its own window and with Parley's.
func BenchmarkAdaptive(b *testing.B) {
	usual := adaptivelimiter.NewBuilder[any]
	quick := func() adaptivelimiter.Builder[any] {
		return usual().WithRecentWindow(100*time.Millisecond, 30*time.Second, 20)
	}
	compare(b, workers,
		column{"parley", parleyAdaptive(0), withEachWait(parleyAdaptive)},
		column{"failsafe", failsafeAdaptive(usual, 0), slices.Concat(failsafeAdaptives(usual), failsafeAdaptives(quick))},
		column{"service/without=a guard", func(service call) call { return service }, nil},
	)
}

// then calls second if first has succeeded.
func then(first, second call) call {
	return func(ctx context.Context) error {
		if err := first(ctx); err != nil {
			return err
		}
		return second(ctx)
	}
}

// within limits a wait. Here and below, a maxWait of 0 stands for the default.
func within(maxWait time.Duration, wait call) call {
	if maxWait == 0 {
		return wait
	}
	return func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, maxWait)
		defer cancel()
		return wait(ctx)
	}
}

func parleyLimit(maxWait time.Duration) guard {
	return func(service call) call {
		l := must(ratelimit.New(ratelimit.Per(capacity, time.Second), 1))
		return then(within(maxWait, l.Wait), service)
	}
}

func xTimeLimit(maxWait time.Duration) guard {
	return func(service call) call { return then(within(maxWait, rate.NewLimiter(capacity, 1).Wait), service) }
}

type failsafePermits interface {
	AcquirePermit(context.Context) error
	AcquirePermitWithMaxWait(context.Context, time.Duration) error
}

func failsafeWait(p failsafePermits, maxWait time.Duration) call {
	if maxWait == 0 {
		return p.AcquirePermit
	}
	return func(ctx context.Context) error { return p.AcquirePermitWithMaxWait(ctx, maxWait) }
}

func failsafeLimit(maxWait time.Duration) guard {
	return func(service call) call {
		return then(failsafeWait(ratelimiter.NewSmooth[any](capacity, time.Second), maxWait), service)
	}
}

func parleyBulkhead(maxWait time.Duration) guard {
	return func(service call) call {
		g := must(breaker.NewBulkhead(breaker.BulkheadConfig{Concurrent: workers, Waiting: callsIn(maxWait)}))
		return func(ctx context.Context) error { return breaker.Run(ctx, g, service) }
	}
}

func xSyncSemaphore(maxWait time.Duration) guard {
	return func(service call) call {
		s := semaphore.NewWeighted(workers)
		acquire := func(ctx context.Context) error { return s.Acquire(ctx, 1) }
		return then(within(maxWait, acquire), func(ctx context.Context) error {
			defer s.Release(1)
			return service(ctx)
		})
	}
}

func failsafeBulkhead(maxWait time.Duration) guard {
	return func(service call) call {
		g := bulkhead.New[any](workers)
		return then(failsafeWait(g, maxWait), func(ctx context.Context) error {
			defer g.ReleasePermit()
			return service(ctx)
		})
	}
}

func parleyAdaptive(maxWait time.Duration) guard {
	return func(service call) call {
		g := must(breaker.NewAdaptive(breaker.AdaptiveConfig{Min: 1, WaitFor: maxWait}))
		return func(ctx context.Context) error { return breaker.Run(ctx, g, service) }
	}
}

func failsafeAdaptives(newBuilder func() adaptivelimiter.Builder[any]) []guard {
	withWait := func(maxWait time.Duration) guard { return failsafeAdaptive(newBuilder, maxWait) }
	return append(withEachWait(withWait), withWait(0))
}

func failsafeAdaptive(newBuilder func() adaptivelimiter.Builder[any], maxWait time.Duration) guard {
	return func(service call) call {
		builder := newBuilder()
		if maxWait > 0 {
			builder = builder.WithQueueing(2, 3)
		}
		g := builder.Build()
		return func(ctx context.Context) error {
			permit, err := g.AcquirePermitWithMaxWait(ctx, maxWait)
			if err != nil {
				return err
			}
			defer permit.Record()
			return service(ctx)
		}
	}
}
