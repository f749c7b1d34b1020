package breaker_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"os"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
)

// newFixedAdaptive returns an Adaptive whose limit is always n.
func newFixedAdaptive(t testing.TB, n int, c breaker.AdaptiveConfig) *breaker.Adaptive {
	c.Min, c.Max, c.Initial = n, n, n
	return newAdaptive(t, c)
}

func TestAdaptiveShortensTheWaitUnderLastingOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newFixedAdaptive(t, 1, breaker.AdaptiveConfig{WaitFor: 100 * time.Millisecond, WaitTarget: 5 * time.Millisecond})
		running := begin(t, a)
		wait := func() time.Duration {
			began := time.Now()
			_, err := a.Acquire(t.Context())
			require.ErrorIs(t, err, breaker.ErrShed)
			return time.Since(began)
		}
		require.Equal(t, 100*time.Millisecond, wait(), "WaitFor")

		first := begin(t, a)
		time.Sleep(60 * time.Millisecond)
		second := begin(t, a) // so that the queue does not become empty
		time.Sleep(40 * time.Millisecond)
		synctest.Wait()
		require.ErrorIs(t, first.err, breaker.ErrShed)
		require.Equal(t, 5*time.Millisecond, wait(), "WaitTarget, because the queue was never empty for WaitFor")
		time.Sleep(55 * time.Millisecond)
		synctest.Wait()
		require.ErrorIs(t, second.err, breaker.ErrShed)
		require.Equal(t, 100*time.Millisecond, wait(), "WaitFor, because the queue was empty")

		running.release()
		require.Equal(t, breaker.AdaptiveStats{Limit: 1, Waited: 5, Shed: 5}, a.Stats())
	})
}

func TestAdaptiveStopsWaitingWhenTheContextEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newFixedAdaptive(t, 1, breaker.AdaptiveConfig{})
		begin(t, a)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		_, err := a.Acquire(ctx)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Equal(t, breaker.AdaptiveStats{Limit: 1, InUse: 1, Waited: 1, GaveUp: 1}, a.Stats())
	})
}

func TestCallerWithFewestCallsIsServedNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newFixedAdaptive(t, 4, breaker.AdaptiveConfig{Shares: map[string]float64{"double": 2}})
		busy, light, double := a.For("busy"), a.For("light"), a.For("double")
		running := []*pendingCall{begin(t, busy), begin(t, busy), begin(t, busy), begin(t, busy)}
		var queued []*pendingCall
		for range 5 {
			queued = append(queued, begin(t, busy))
		}
		one, two, heavy := begin(t, light), begin(t, light), []*pendingCall{begin(t, double), begin(t, double)}
		require.Equal(t, 3, a.Stats().Callers)

		running[0].release() // running: busy 3, light 0, double 0; light came first
		require.True(t, one.admitted())
		running[1].release() // busy 2, light 1, double 0
		require.True(t, heavy[0].admitted())
		running[2].release() // busy 1, light 1, double 1 with a share of 2
		require.True(t, heavy[1].admitted())
		running[3].release() // busy 0
		require.True(t, queued[0].admitted())
		one.release() // busy 1, light 0
		require.True(t, two.admitted())
		require.False(t, queued[1].done)
	})
}

func TestFullQueueDropsACallOfTheCallerWithTheMostWaiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newFixedAdaptive(t, 1, breaker.AdaptiveConfig{Waiting: 3})
		busy, light := a.For("busy"), a.For("light")
		begin(t, busy)
		waiting := []*pendingCall{begin(t, busy), begin(t, busy), begin(t, busy)}
		require.ErrorIs(t, begin(t, busy).err, breaker.ErrFull)
		other := begin(t, light)
		require.False(t, other.done)
		require.ErrorIs(t, waiting[2].err, breaker.ErrShed, "the newest call of the caller with the most waiting calls")
		require.ErrorIs(t, begin(t, light).err, breaker.ErrFull, "2 calls of busy and 1 of light wait, so dropping one would not be fairer")
		require.ErrorIs(t, begin(t, busy).err, breaker.ErrFull)
	})
}

func TestAdaptiveForgetsIdleCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newFixedAdaptive(t, 2, breaker.AdaptiveConfig{Waiting: 2})
		for i := range 1000 {
			require.NoError(t, do(t, a.For(fmt.Sprint(i)), 1, succeed))
		}
		begin(t, a)
		begin(t, a)
		for i := range 10 {
			begin(t, a.For(fmt.Sprint(i)))
		}
		require.Equal(t, 2, a.Stats().Callers)
		time.Sleep(time.Second)
		require.Zero(t, a.Stats().Callers)
	})
}

func TestSlotForACancelledWaiterIsNotLost(t *testing.T) {
	a := newFixedAdaptive(t, 1, breaker.AdaptiveConfig{WaitFor: time.Minute})
	for range 2000 {
		held := acquire(t, a)
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() {
			if p, err := a.For("x").Acquire(ctx); err == nil {
				p.Report(breaker.Success)
			}
		})
		for a.Stats().Waiting == 0 {
			runtime.Gosched()
		}
		wg.Go(cancel)
		wg.Go(func() { held.Report(breaker.Success) })
		wg.Wait()
		s := a.Stats()
		require.Equal(t, [3]int{}, [3]int{s.InUse, s.Waiting, s.Callers})
	}
}

// A queueModel is a simple implementation of the queue of an Adaptive. It keeps all
// calls in one list.
type queueModel struct {
	limit, maxWaiting int
	running, waiting  []*queuedCall
	served            []string // the caller of each admitted call, in order
}

// lastServed returns when a call of the caller was last admitted, or 0 if the caller
// has no calls.
func (m *queueModel) lastServed(caller string) (at int) {
	if count(m.running, caller) == 0 && count(m.waiting, caller) == 0 {
		return 0
	}
	for i, c := range m.served {
		if c == caller {
			at = i + 1
		}
	}
	return at
}

// forgetIfIdle removes a caller without calls from served.
func (m *queueModel) forgetIfIdle(caller string) {
	if count(m.running, caller) == 0 && count(m.waiting, caller) == 0 {
		for i, c := range m.served {
			if c == caller {
				m.served[i] = ""
			}
		}
	}
}

type queuedCall struct {
	caller string
	*pendingCall
	want string
}

func count(calls []*queuedCall, caller string) (n int) {
	for _, c := range calls {
		if c.caller == caller {
			n++
		}
	}
	return n
}

func (m *queueModel) serve() {
	for len(m.running) < m.limit && len(m.waiting) > 0 {
		next := slices.MinFunc(m.waiting, func(x, y *queuedCall) int { // returns the earliest of the smallest
			return cmp.Or(count(m.running, x.caller)-count(m.running, y.caller), m.lastServed(x.caller)-m.lastServed(y.caller))
		})
		next.want = "runs"
		m.served = append(m.served, next.caller)
		m.running = append(m.running, next)
		m.waiting = without(m.waiting, next)
	}
}

func (m *queueModel) arrive(c *queuedCall) {
	c.want = "waits"
	if len(m.waiting) >= m.maxWaiting {
		longest := 0
		for _, w := range m.waiting {
			longest = max(longest, count(m.waiting, w.caller))
		}
		if longest <= count(m.waiting, c.caller)+1 {
			c.want = "full"
			return
		}
		for _, w := range slices.Backward(m.waiting) {
			if count(m.waiting, w.caller) == longest {
				w.want = "shed"
				m.waiting = without(m.waiting, w)
				m.forgetIfIdle(w.caller)
				break
			}
		}
	}
	m.waiting = append(m.waiting, c)
	m.serve()
}

func without(calls []*queuedCall, c *queuedCall) []*queuedCall {
	return slices.DeleteFunc(slices.Clone(calls), func(other *queuedCall) bool { return other == c })
}

func TestAdaptiveQueueAgreesWithModel(t *testing.T) {
	for seed := range uint64(60) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { runQueueModel(t, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func runQueueModel(t *testing.T, r *rand.Rand) {
	m := &queueModel{limit: 1 + r.IntN(5), maxWaiting: 1 + r.IntN(8)}
	a := newFixedAdaptive(t, m.limit, breaker.AdaptiveConfig{Waiting: m.maxWaiting})
	var all []*queuedCall
	for step := range 150 {
		switch x := r.IntN(10); {
		case x < 5:
			c := &queuedCall{caller: []string{"a", "a", "a", "b", "c"}[r.IntN(5)]}
			c.pendingCall = begin(t, a.For(c.caller))
			m.arrive(c)
			all = append(all, c)
		case x < 8 && len(m.running) > 0:
			c := m.running[r.IntN(len(m.running))]
			c.release()
			m.running = without(m.running, c)
			m.forgetIfIdle(c.caller)
			m.serve()
		case len(m.waiting) > 0:
			c := m.waiting[r.IntN(len(m.waiting))]
			c.cancel()
			c.want = "gave up"
			m.waiting = without(m.waiting, c)
			m.forgetIfIdle(c.caller)
		}
		synctest.Wait()
		for i, c := range all {
			if got := c.state(); got != c.want {
				t.Fatalf("step %d, call %d of %s: got %q, want %q", step, i, c.caller, got, c.want)
			}
		}
		s := a.Stats()
		require.Equal(t, [2]int{len(m.running), len(m.waiting)}, [2]int{s.InUse, s.Waiting})
	}
	for _, c := range all {
		c.cancel()
	}
}

func TestCallsUnderTheOldLimitDoNotCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAdaptive(t, breaker.AdaptiveConfig{Window: 100 * time.Millisecond, Samples: 1})
		early := acquire(t, a)
		do(t, a, 1, sleeping(150*time.Millisecond)) // ends the first window
		require.Equal(t, 150*time.Millisecond, a.Stats().Latency)
		time.Sleep(140 * time.Millisecond)
		early.Report(breaker.Success)
		time.Sleep(time.Second)
		do(t, a, 1, sleeping(time.Millisecond)) // ends the second
		require.Equal(t, time.Millisecond, a.Stats().Latency)
	})
}

func TestInvalidAdaptiveConfig(t *testing.T) {
	for field, c := range map[string]breaker.AdaptiveConfig{
		"Min is -1":                  {Min: -1},
		"Max is 1":                   {Min: 2, Max: 1},
		"Initial is 5":               {Max: 4, Initial: 5},
		"Window is 1ns":              {Window: 1},
		"Samples is -1":              {Samples: -1},
		"Waiting is 10001":           {Waiting: 10_001},
		"Waiting is 1":               {Waiting: 1, DisableWaiting: true},
		"WaitFor is 1h0m0s":          {WaitFor: time.Hour},
		"WaitTarget is 1s":           {WaitTarget: time.Second},
		"Shares[x] is NaN":           {Shares: map[string]float64{"x": math.NaN()}},
		"Algorithm.Tolerance is 0.5": {Algorithm: breaker.Gradient{Tolerance: 0.5}},
		"Algorithm.Remeasure is 1ns": {Algorithm: breaker.Gradient{Remeasure: 1}},
		"Algorithm.Backoff is 1":     {Algorithm: breaker.AIMD{Backoff: 1}},
		"Algorithm.Timeout is -1ns":  {Algorithm: breaker.AIMD{Timeout: -1}},
	} {
		_, err := breaker.NewAdaptive(c)
		require.ErrorContains(t, err, "AdaptiveConfig."+field+": must be ")
	}
	for _, c := range []breaker.AdaptiveConfig{{Min: 5000}, {Max: 3}, {WaitFor: time.Millisecond}} {
		newAdaptive(t, c)
	}
}

// A service handles a limited number of calls at the same time, and queues the others.
type service struct {
	slots chan struct{}
	mu    sync.Mutex
	rand  *rand.Rand
	mean  time.Duration
}

func newService(capacity int, mean time.Duration) *service {
	return &service{slots: make(chan struct{}, capacity), rand: rand.New(rand.NewPCG(1, 2)), mean: mean}
}

func (s *service) call(context.Context) (int, error) {
	s.mu.Lock()
	d := time.Duration(s.rand.ExpFloat64() * float64(s.mean))
	slots := s.slots
	s.mu.Unlock()
	slots <- struct{}{}
	time.Sleep(d)
	<-slots
	return 0, nil
}

func (s *service) change(capacity int, mean time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.slots, s.mean = make(chan struct{}, capacity), mean
}

// sendLoad makes perSecond calls a second for the time d. It returns how many calls a
// second succeeded, and their mean latency.
func sendLoad(t *testing.T, g breaker.Guard, s *service, perSecond int, d time.Duration) (served float64, latency time.Duration) {
	var n, sum atomic.Int64
	var wg sync.WaitGroup
	for range int(d.Seconds() * float64(perSecond)) {
		wg.Go(func() {
			began := time.Now()
			_, err := breaker.Do(t.Context(), g, s.call)
			switch {
			case err == nil:
				n.Add(1)
				sum.Add(int64(time.Since(began)))
			case !errors.Is(err, breaker.ErrRejected):
				t.Error(err)
			}
		})
		time.Sleep(time.Second / time.Duration(perSecond))
	}
	wg.Wait()
	return float64(n.Load()) / d.Seconds(), time.Duration(sum.Load() / max(1, n.Load()))
}

// The service can handle 500 calls a second: 10 at the same time, for 20 ms each.
func TestGradientFindsTheCapacityUnderOverload(t *testing.T) {
	for _, initial := range []int{1, 20, 300} {
		synctest.Test(t, func(t *testing.T) {
			a := newAdaptive(t, breaker.AdaptiveConfig{Initial: initial, Algorithm: breaker.Gradient{Remeasure: 10 * time.Second}})
			s := newService(10, 20*time.Millisecond)
			sendLoad(t, a, s, 1500, 4*time.Second)
			served, latency := sendLoad(t, a, s, 1500, 12*time.Second) // includes a measurement of the baseline
			t.Logf("initial %d: limit %d, %.0f/s, latency %v", initial, a.Stats().Limit, served, latency)
			require.InDelta(t, 20, a.Stats().Limit, 12)
			require.Greater(t, served, 450.0, "90% of the capacity")
			require.Less(t, latency, 100*time.Millisecond, "the queue in the service stays short")
		})
	}
}

// The measurement of the baseline must not reject calls while the service has room for
// all of them. 600 calls a second keep 12 of its 20 slots busy.
func TestGradientRejectsAlmostNothingWithoutOverload(t *testing.T) {
	var rejected uint64
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			a := newAdaptive(t, breaker.AdaptiveConfig{})
			s := newService(20, 20*time.Millisecond)
			random := rand.New(rand.NewPCG(seed, 1))
			began := time.Now()
			var wg sync.WaitGroup
			for time.Since(began) < 2*time.Second {
				wg.Go(func() { _, _ = breaker.Do(t.Context(), a, s.call) })
				time.Sleep(time.Duration(random.ExpFloat64() * float64(time.Second) / 600))
			}
			wg.Wait()
			stats := a.Stats()
			rejected += stats.Shed + stats.Rejected
		})
	}
	require.Less(t, rejected, uint64(60), "of 24,000 calls")
}

func TestGradientFollowsTheCapacity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAdaptive(t, breaker.AdaptiveConfig{})
		s := newService(40, 20*time.Millisecond)
		sendLoad(t, a, s, 3000, 10*time.Second)
		large := a.Stats().Limit
		s.change(5, 20*time.Millisecond)
		sendLoad(t, a, s, 1000, 10*time.Second)
		small := a.Stats().Limit
		s.change(40, 20*time.Millisecond)
		served, _ := sendLoad(t, a, s, 3000, 8*time.Second) // ends before the next measurement
		t.Logf("limits %d, %d, %d, then %.0f/s", large, small, a.Stats().Limit, served)
		require.InDelta(t, 60, large, 30)
		require.InDelta(t, 10, small, 8)
		require.Greater(t, a.Stats().Limit, 30, "it grows again after the service has recovered")
		require.Greater(t, served, 0.8*2000)
	})
}

func TestGradientAcceptsASlowerService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAdaptive(t, breaker.AdaptiveConfig{})
		s := newService(20, 10*time.Millisecond)
		sendLoad(t, a, s, 4000, 5*time.Second)
		s.change(20, 50*time.Millisecond) // 400 calls a second from now on
		sendLoad(t, a, s, 1000, 40*time.Second)
		served, _ := sendLoad(t, a, s, 1000, 5*time.Second)
		t.Logf("limit %d, %.0f/s", a.Stats().Limit, served)
		require.Greater(t, served, 0.85*400)
	})
}

func TestLimitStaysWhileItIsNotInUse(t *testing.T) {
	for name, algorithm := range map[string]breaker.Algorithm{"gradient": breaker.Gradient{}, "AIMD": breaker.AIMD{}} {
		synctest.Test(t, func(t *testing.T) {
			a := newAdaptive(t, breaker.AdaptiveConfig{Initial: 50, Algorithm: algorithm})
			sendLoad(t, a, newService(100, 10*time.Millisecond), 100, 60*time.Second) // one call at a time
			require.InDelta(t, 50, a.Stats().Limit, 10, name)
		})
	}
}

func TestFastFailuresDoNotRaiseTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAdaptive(t, breaker.AdaptiveConfig{Initial: 10})
		s := newService(10, 20*time.Millisecond)
		sendLoad(t, a, s, 1000, 10*time.Second)
		before := a.Stats()
		for range 10_000 {
			do(t, a, 1, fail)
			time.Sleep(time.Millisecond)
		}
		require.Equal(t, before.Limit, a.Stats().Limit)
		require.Equal(t, before.Latency, a.Stats().Latency)
	})
}

// The calls of a service that hangs are cancelled after a second. They have no latency, but
// they show that the service is slow.
func TestCancelledCallsLowerTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAdaptive(t, breaker.AdaptiveConfig{Initial: 100, Algorithm: breaker.AIMD{Timeout: 500 * time.Millisecond}})
		for range 100 {
			do(t, a, 1, sleeping(10*time.Millisecond))
		}
		before := a.Stats().Limit
		var wg sync.WaitGroup
		for range 1000 {
			wg.Go(func() {
				ctx, cancel := context.WithCancel(t.Context())
				time.AfterFunc(time.Second, cancel)
				_, _ = breaker.Do(ctx, a, func(ctx context.Context) (int, error) { <-ctx.Done(); return 0, errService })
			})
			time.Sleep(20 * time.Millisecond)
		}
		wg.Wait()
		require.Less(t, a.Stats().Limit, before/2)
	})
}

func TestTimeoutsOfAllClientsLowerTheLimit(t *testing.T) {
	for name, err := range map[string]error{
		"connection": &net.OpError{Op: "read", Err: os.ErrDeadlineExceeded},
		"dial":       &net.OpError{Op: "dial", Err: os.ErrDeadlineExceeded},
		"driver":     errors.New("canceling statement due to user request"),
	} {
		synctest.Test(t, func(t *testing.T) {
			a := newAdaptive(t, breaker.AdaptiveConfig{Samples: 1, Window: time.Millisecond})
			for range 20 {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				_, _ = breaker.Do(ctx, a, func(ctx context.Context) (int, error) { <-ctx.Done(); return 0, err })
				cancel()
			}
			require.EqualValues(t, 20, a.Stats().Overloads, name)
		})
	}
}

func TestTimeoutsLowerTheLimit(t *testing.T) {
	timesOut := func(context.Context) (int, error) {
		time.Sleep(10 * time.Millisecond)
		return 0, context.DeadlineExceeded
	}
	for name, algorithm := range map[string]breaker.Algorithm{"gradient": breaker.Gradient{}, "AIMD": breaker.AIMD{}} {
		synctest.Test(t, func(t *testing.T) {
			a := newAdaptive(t, breaker.AdaptiveConfig{Initial: 100, Min: 3, Algorithm: algorithm})
			for range 5000 {
				do(t, a, 1, timesOut)
			}
			require.Equal(t, 3, a.Stats().Limit, name)
			require.NotZero(t, a.Stats().Overloads)
		})
	}
}

func TestAIMDKeepsTheLatencyBelowItsTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAdaptive(t, breaker.AdaptiveConfig{Algorithm: breaker.AIMD{Timeout: 60 * time.Millisecond}})
		s := newService(10, 20*time.Millisecond)
		sendLoad(t, a, s, 1500, 10*time.Second)
		served, _ := sendLoad(t, a, s, 1500, 10*time.Second)
		t.Logf("limit %d, %.0f/s, latency %v", a.Stats().Limit, served, a.Stats().Latency)
		require.InDelta(t, 30, a.Stats().Limit, 8, "60 ms at 500 calls a second")
		require.Greater(t, served, 450.0)
	})
}

func TestOneBusyCallerDoesNotSlowDownOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAdaptive(t, breaker.AdaptiveConfig{})
		s := newService(10, 20*time.Millisecond)
		sendLoad(t, a.For("busy"), s, 1500, 10*time.Second)
		var busy float64
		var wg sync.WaitGroup
		wg.Go(func() { busy, _ = sendLoad(t, a.For("busy"), s, 1500, 10*time.Second) })
		light, _ := sendLoad(t, a.For("light"), s, 100, 10*time.Second)
		wg.Wait()
		t.Logf("busy %.0f/s of 1500, light %.1f/s of 100", busy, light)
		require.Greater(t, light, 95.0)
	})
}

func TestAdaptiveNeverExceedsItsLimit(t *testing.T) {
	a := newFixedAdaptive(t, 7, breaker.AdaptiveConfig{Waiting: 50, Window: time.Millisecond, Samples: 1})
	var running, maxRunning atomic.Int64
	var wg sync.WaitGroup
	for i := range 1000 {
		g := a.For(fmt.Sprint(i % 5))
		wg.Go(func() {
			for range 50 {
				_, err := breaker.Do(t.Context(), g, func(context.Context) (int, error) {
					n := running.Add(1)
					for m := maxRunning.Load(); n > m && !maxRunning.CompareAndSwap(m, n); m = maxRunning.Load() {
					}
					runtime.Gosched() // so that calls overlap
					running.Add(-1)
					return 0, nil
				})
				if err != nil && !errors.Is(err, breaker.ErrRejected) {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	require.EqualValues(t, 7, maxRunning.Load())
	s := a.Stats()
	require.Equal(t, [3]int{}, [3]int{s.InUse, s.Waiting, s.Callers})
}
