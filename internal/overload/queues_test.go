package overload_test

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/internal/overload"
	"github.com/parley-go/parley/internal/wait"
	"github.com/parley-go/parley/ratelimit"
	"github.com/parley-go/parley/retry"
)

// Each queue of this file lets 20 calls of 100 ms through in a second. verify/overload draws other numbers.

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const ms = time.Millisecond

type call = func(context.Context) error

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func work(ctx context.Context) error {
	select {
	case <-time.After(100 * ms):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func limited(wait call) call {
	return func(ctx context.Context) error {
		if err := wait(ctx); err != nil {
			return err
		}
		return work(ctx)
	}
}

func keyed(limit ratelimit.Limit) call {
	k := must(ratelimit.NewKeyed[int](ratelimit.KeyedConfig{Limit: limit, Burst: 1}))
	return limited(func(ctx context.Context) error { return k.Wait(ctx, 1) })
}

func guarded(g breaker.Guard) call {
	return func(ctx context.Context) error { return breaker.Run(ctx, g, work) }
}

func adaptive(waitFor time.Duration) call {
	return guarded(must(breaker.NewAdaptive(breaker.AdaptiveConfig{Min: 2, Max: 2, Waiting: 1000, WaitFor: waitFor})))
}

func eachQueue(t *testing.T, test func(*testing.T, call)) {
	limit := ratelimit.Per(20, time.Second)
	for name, build := range map[string]func() call{
		"Limiter":  func() call { return limited(must(ratelimit.New(limit, 1)).Wait) },
		"Keyed":    func() call { return keyed(limit) },
		"Leaky":    func() call { return limited(must(ratelimit.NewLeaky(limit, ratelimit.LeakyConfig{Queue: 19})).Wait) },
		"Bulkhead": func() call { return guarded(must(breaker.NewBulkhead(breaker.BulkheadConfig{Concurrent: 2}))) },
		"Adaptive": func() call { return adaptive(time.Minute) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, build()) })
		})
	}
}

// A tally counts the results of calls.
type tally struct {
	sync.WaitGroup
	succeeded, failed atomic.Int64
}

func (c *tally) try(timeout time.Duration, f call) bool {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if f(ctx) != nil {
		c.failed.Add(1)
		return false
	}
	c.succeeded.Add(1)
	return true
}

// offer begins calls at even intervals, and does not wait for them.
func (c *tally) offer(calls int, gap, timeout time.Duration, f call) {
	for range calls {
		c.Go(func() { c.try(timeout, f) })
		time.Sleep(gap)
	}
}

// startWorkers keeps the queue at 800 ms for half a minute.
func (c *tally) startWorkers(f call) {
	end := time.Now().Add(30 * time.Second)
	for range 17 {
		c.Go(func() {
			for time.Now().Before(end) {
				if !c.try(time.Second, f) {
					time.Sleep(100 * ms)
				}
			}
		})
	}
}

// drain lets workers do each job once.
func (c *tally) drain(workers int, timeout time.Duration, jobs []call) {
	var next atomic.Int64
	for range workers {
		c.Go(func() {
			for i := next.Add(1); i <= int64(len(jobs)); i = next.Add(1) {
				c.try(timeout, jobs[i-1])
				time.Sleep(10 * ms)
			}
		})
		time.Sleep(time.Microsecond)
	}
	c.Wait()
}

// successesUnderOverload counts 20 s of a load of about 75 calls a second.
func successesUnderOverload(timeout time.Duration, f call) int {
	var before, measured tally
	before.offer(600, 13*ms, timeout, f)
	measured.offer(1540, 13*ms, timeout, f)
	measured.Wait()
	return int(measured.succeeded.Load())
}

func TestQueuesLeaveTimeForTheCall(t *testing.T) {
	eachQueue(t, func(t *testing.T, f call) {
		require.Greater(t, successesUnderOverload(time.Second, f), 340)
	})
}

func TestQueuesSeeTheTimeoutOfAnAttempt(t *testing.T) {
	eachQueue(t, func(t *testing.T, f call) {
		policy := retry.Policy{Attempts: 1, AttemptTimeout: time.Second}
		attempt := func(ctx context.Context) error {
			_, release, err := retry.Open(ctx, policy, func(ctx context.Context) (int, error) { return 0, f(ctx) })
			release()
			return err
		}
		require.Greater(t, successesUnderOverload(time.Hour, attempt), 340)
	})
}

func TestWaitTargetDoesNotHideAnOverload(t *testing.T) {
	for _, waitFor := range []time.Duration{time.Second, 3 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			require.Greater(t, successesUnderOverload(time.Second, adaptive(waitFor)), 320, waitFor)
		})
	}
}

func TestKeyRemembersAnOverloadWithoutWaiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		require.GreaterOrEqual(t, successesUnderOverload(900*ms, keyed(ratelimit.Per(1, time.Second))), 17)
	})
}

func TestBurstsKeepTheirWholeTimeout(t *testing.T) {
	for _, size := range []int{18, 40} {
		eachQueue(t, func(t *testing.T, f call) {
			var bursts tally
			for range 10 {
				bursts.offer(size, 0, time.Second, f)
				time.Sleep(1050 * ms)
			}
			bursts.Wait()
			require.GreaterOrEqual(t, bursts.succeeded.Load(), int64(180))
		})
	}
}

func TestWorkersSucceedBesideCallersWithLessTime(t *testing.T) {
	eachQueue(t, func(t *testing.T, f call) {
		var workers, others tally
		workers.startWorkers(f)
		time.Sleep(ms)
		others.offer(90, 300*ms, 500*ms, f)
		workers.Wait()
		require.Zero(t, workers.failed.Load())
	})
}

func TestWorkersSucceedBesideRareMisses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limiter := must(ratelimit.New(ratelimit.Per(20, time.Second), 10))
		var workers, others tally
		workers.startWorkers(limited(limiter.Wait))
		time.Sleep(time.Second)
		others.offer(12, 2*time.Second, time.Second, func(ctx context.Context) error { return limiter.WaitN(ctx, 10) })
		workers.Wait()
		require.EqualValues(t, 12, others.failed.Load())
		require.Zero(t, workers.failed.Load())
	})
}

// Workers pay for each job by its size, and a few large jobs miss their deadlines.
func TestFewMissesDoNotFailAWholeBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limiter := must(ratelimit.New(ratelimit.Per(1000, time.Second), 30_000))
		random := rand.New(rand.NewPCG(2, 7))
		jobs := make([]call, 5000)
		for i := range jobs {
			size := min(16_000, 1+int(600*math.Exp(random.NormFloat64())))
			jobs[i] = func(ctx context.Context) error {
				if err := limiter.WaitN(ctx, size); err != nil {
					return err
				}
				return wait.Sleep(ctx, 500*ms)
			}
		}
		var batch tally
		batch.drain(18, 30*time.Second, jobs)
		require.Less(t, batch.failed.Load(), int64(500))
	})
}

// The timeout is only for the wait, so the Bulkhead wastes nothing that shedding could save.
func TestBulkheadAsASemaphoreShedsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := must(breaker.NewBulkhead(breaker.BulkheadConfig{Concurrent: 2}))
		job := func(ctx context.Context) error {
			return breaker.Run(ctx, b, func(context.Context) error { return work(t.Context()) })
		}
		var batch tally
		batch.drain(25, time.Second, slices.Repeat([]call{job}, 300))
		require.Positive(t, b.Stats().GaveUp)
		require.Zero(t, b.Stats().Shed)
	})
}

func TestAttemptThatIsShedIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := guarded(must(breaker.NewBulkhead(breaker.BulkheadConfig{Concurrent: 2, Waiting: 1000})))
		var burst tally
		burst.offer(120, 25*ms, time.Hour, func(ctx context.Context) error {
			return retry.Run(ctx, retry.Policy{Attempts: 30, AttemptTimeout: time.Second}, f)
		})
		burst.Wait()
		require.Zero(t, burst.failed.Load())
	})
}

func TestLateCallsShedNoCallsOfAnotherPriority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := must(breaker.NewBulkhead(breaker.BulkheadConfig{Concurrent: 2}))
		var flood, urgent tally
		defer flood.Wait()
		flood.Go(func() { flood.offer(800, 13*ms, time.Second, guarded(b)) })
		urgent.offer(100, 97*ms, 1010*ms, func(ctx context.Context) error {
			return breaker.Run(ctx, b.For(breaker.Class{Priority: breaker.High}), func(context.Context) error { return nil })
		})
		urgent.Wait()
		require.Zero(t, urgent.failed.Load())
	})
}

func TestWorkersRecoverFromAnOverload(t *testing.T) {
	eachQueue(t, func(t *testing.T, f call) {
		var workers, others tally
		workers.startWorkers(f)
		others.offer(400, 13*ms, time.Second, f)
		time.Sleep(12 * time.Second)
		require.Positive(t, workers.failed.Swap(0))
		workers.Wait()
		require.Zero(t, workers.failed.Load())
	})
}

func TestCallersWithoutADeadlineAreNotShed(t *testing.T) {
	eachQueue(t, func(t *testing.T, f call) {
		var others tally
		defer others.Wait()
		others.offer(300, 13*ms, time.Second, f)
		var patient tally
		patient.offer(9, 0, 0, func(context.Context) error { return f(t.Context()) })
		patient.Wait()
		require.Zero(t, patient.failed.Load())
	})
}

func TestRefusalOfALimiterNamesTheOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limiter := must(ratelimit.New(ratelimit.Per(20, time.Second), 1))
		var others tally
		defer others.Wait()
		others.offer(300, 13*ms, time.Second, limiter.Wait)
		ctx, cancel := context.WithTimeout(t.Context(), 700*ms)
		defer cancel()
		err := limiter.Wait(ctx)
		require.ErrorContains(t, err, "overloaded")
		require.True(t, errors.Is(err, ratelimit.ErrLimited) && errors.Is(err, context.DeadlineExceeded))
	})
}

func TestTimeoutOfAnAttemptEndsWithItsAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		attempt, release, err := retry.Open(t.Context(), retry.Policy{AttemptTimeout: time.Second}, func(ctx context.Context) (context.Context, error) {
			require.Equal(t, time.Second, overload.TimeLeft(ctx))
			detached, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
			defer cancel()
			require.Equal(t, time.Minute, overload.TimeLeft(detached))
			return ctx, nil
		})
		require.NoError(t, err)
		defer release()
		require.Zero(t, overload.TimeLeft(attempt))
	})
}
