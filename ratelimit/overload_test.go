package ratelimit_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/lb"
	"github.com/parley-go/parley/ratelimit"
	"github.com/parley-go/parley/retry"
)

// The limiters of this file allow an event every 100 ms. internal/overload tests when they begin to shed.

type waitFunc = func(context.Context) error

const leakyQueue = 25

func newShedLeaky(t *testing.T) *ratelimit.Leaky {
	l, err := ratelimit.NewLeaky(ratelimit.Per(10, time.Second), ratelimit.LeakyConfig{Queue: leakyQueue})
	require.NoError(t, err)
	return l
}

// waitFor waits with a timeout, and returns how long that took.
func waitFor(wait waitFunc, timeout time.Duration) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	began := time.Now()
	err := wait(ctx)
	return time.Since(began), err
}

// beginShedding returns when the limiter sheds callers with a timeout of 1 s, and its queue takes 800 ms.
// The callers in the queue leave when ctx ends.
func beginShedding(ctx context.Context, wait waitFunc) {
	for range 25 {
		go wait(ctx)
	}
	synctest.Wait()
	for range 14 {
		waitFor(wait, time.Second)
		time.Sleep(100 * ms)
	}
	time.Sleep(300 * ms)
	synctest.Wait()
}

func eachSheddingLimiter(t *testing.T, test func(t *testing.T, wait waitFunc, emptyQueue func())) {
	limit := ratelimit.Per(10, time.Second)
	for name, build := range map[string]func(*testing.T) waitFunc{
		"Limiter": func(t *testing.T) waitFunc { return newLimiter(t, limit, 1).Wait },
		"Leaky":   func(t *testing.T) waitFunc { return newShedLeaky(t).Wait },
		"Keyed": func(t *testing.T) waitFunc {
			k := newKeyed(t, ratelimit.KeyedConfig{Limit: limit, Burst: 1})
			return func(ctx context.Context) error { return k.Wait(ctx, "key") }
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, emptyQueue := context.WithCancel(t.Context())
				defer emptyQueue()
				wait := build(t)
				beginShedding(ctx, wait)
				test(t, wait, emptyQueue)
			})
		})
	}
}

func requireShed(t *testing.T, err error, retryAfter time.Duration) {
	t.Helper()
	var limited *ratelimit.LimitedError
	require.ErrorAs(t, err, &limited)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.ErrorContains(t, err, "overloaded")
	require.Equal(t, retryAfter, limited.RetryAfter())
}

func TestShedCallerIsRefusedAfterHalfOfItsTimeAndTakesNoToken(t *testing.T) {
	eachSheddingLimiter(t, func(t *testing.T, wait waitFunc, _ func()) {
		took, err := waitFor(wait, time.Second)
		require.Equal(t, 500*ms, took)
		requireShed(t, err, 300*ms)
		took, err = waitFor(wait, time.Hour)
		require.NoError(t, err)
		require.Equal(t, 300*ms, took)
	})
}

func TestRefusalNamesTheWaitOfAQueueThatHasGrown(t *testing.T) {
	eachSheddingLimiter(t, func(t *testing.T, wait waitFunc, _ func()) {
		for range 4 {
			time.AfterFunc(250*ms, func() { wait(t.Context()) })
		}
		_, err := waitFor(wait, time.Second)
		requireShed(t, err, 700*ms)
	})
}

func TestShedCallIsRetriedIfTheQueueHasGone(t *testing.T) {
	eachSheddingLimiter(t, func(t *testing.T, wait waitFunc, emptyQueue func()) {
		time.AfterFunc(250*ms, emptyQueue)
		var errs []error
		err := retry.Run(t.Context(), retry.Policy{AttemptTimeout: time.Second}, func(ctx context.Context) error {
			errs = append(errs, wait(ctx))
			return errs[len(errs)-1]
		})
		require.NoError(t, err)
		requireShed(t, errs[0], 1)
	})
}

func TestShedCallerReturnsWhenItIsCancelled(t *testing.T) {
	eachSheddingLimiter(t, func(t *testing.T, wait waitFunc, _ func()) {
		took, err := waitFor(func(ctx context.Context) error {
			ctx, cancel := context.WithCancel(ctx)
			time.AfterFunc(10*ms, cancel)
			return wait(ctx)
		}, time.Second)
		require.Equal(t, 10*ms, took)
		require.ErrorIs(t, err, context.Canceled)
		require.NotErrorIs(t, err, context.DeadlineExceeded)
	})
}

func TestWaitBeyondTheTimeoutIsRefusedAtOnceInAnOverload(t *testing.T) {
	eachSheddingLimiter(t, func(t *testing.T, wait waitFunc, _ func()) {
		took, err := waitFor(wait, 700*ms)
		require.Zero(t, took)
		require.ErrorContains(t, err, "a wait of 800ms would exceed the deadline")

		took, err = waitFor(func(ctx context.Context) error {
			policy := retry.Policy{Attempts: 1, AttemptTimeout: 700 * ms}
			_, release, err := retry.Open(ctx, policy, func(ctx context.Context) (int, error) { return 0, wait(ctx) })
			release()
			return err
		}, time.Hour)
		require.Zero(t, took)
		requireShed(t, err, 800*ms)
	})
}

func TestLeakyDelaysAtMostQueueShedCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newShedLeaky(t)
		beginShedding(t.Context(), l.Wait)
		for range 2 { // the second round needs the places of the first
			queued := l.Waiting()
			var callers sync.WaitGroup
			for range leakyQueue {
				callers.Go(func() {
					took, _ := waitFor(l.Wait, time.Second)
					assert.Equal(t, 500*ms, took)
				})
			}
			synctest.Wait()
			took, err := waitFor(l.Wait, time.Second)
			require.Zero(t, took)
			requireShed(t, err, 800*ms)

			for range 5 {
				go l.Wait(t.Context())
			}
			synctest.Wait()
			require.Equal(t, queued+5, l.Waiting(), "shed callers take no room in the queue")
			callers.Wait()
			synctest.Wait()
		}
	})
}

func TestFullLeakyRefusesAtOnceInAnOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newShedLeaky(t)
		beginShedding(t.Context(), l.Wait)
		require.NoError(t, l.SetLimit(ratelimit.Per(30, time.Second)))
		for range leakyQueue - l.Waiting() {
			go l.Wait(t.Context())
		}
		synctest.Wait()
		took, err := waitFor(l.Wait, time.Second)
		require.Zero(t, took)
		require.ErrorIs(t, err, ratelimit.ErrFull)
	})
}

func TestBalancerGoesOnWithHalfOfTheTimeOfAShedCall(t *testing.T) {
	eachSheddingLimiter(t, func(t *testing.T, wait waitFunc, _ func()) {
		balancer, err := lb.New(lb.Config{}, lb.Backend{Name: "limited"}, lb.Backend{Name: "free", Priority: 1})
		require.NoError(t, err)
		took, err := waitFor(func(ctx context.Context) error {
			return lb.Run(ctx, balancer, lb.Request{}, func(ctx context.Context, backend lb.Backend) error {
				if backend.Name == "limited" {
					return wait(ctx)
				}
				return ctx.Err()
			})
		}, time.Second)
		require.NoError(t, err)
		require.Equal(t, 500*ms, took)
	})
}
