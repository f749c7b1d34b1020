package breaker_test

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
)

// A slowService is behind an Adaptive, and ends so few calls that a window can outlast Remeasure.
type slowService struct {
	config        breaker.AdaptiveConfig
	call, timeout time.Duration
	workers       int     // further calls queue; 0 means no bottleneck
	hangs         float64 // the share of the calls that always time out
}

// A loadPhase has a number of calls that arrive at random times.
type loadPhase struct {
	calls      int
	concurrent float64 // the calls that arrive during one call, on average
	stalled    bool    // all calls time out
}

// A slowRun is the state of one run of a slowService.
type slowRun struct {
	slowService
	guard *breaker.Adaptive

	mu        sync.Mutex
	busyUntil []time.Time // for each worker
	served    int
	totalTime time.Duration // of the served calls
}

// serve makes one call, and counts it if it is judged and succeeds.
func (r *slowRun) serve(work time.Duration, judged bool) {
	start := time.Now()
	permit, err := r.guard.Acquire(context.Background())
	if err != nil {
		return
	}
	r.mu.Lock()
	end, deadline := time.Now().Add(work), start.Add(r.timeout)
	slices.SortFunc(r.busyUntil, time.Time.Compare)
	if r.workers > 0 && r.busyUntil[0].After(time.Now()) {
		end = r.busyUntil[0].Add(work)
	}
	if end.After(deadline) {
		end, err = deadline, context.DeadlineExceeded
	}
	if r.workers > 0 && end.After(r.busyUntil[0]) {
		r.busyUntil[0] = end
	}
	if judged && err == nil {
		r.served++
		r.totalTime += end.Sub(start)
	}
	r.mu.Unlock()
	time.Sleep(time.Until(end))
	permit.Done(context.Background(), err)
}

// run returns the share of the calls of the last phase that succeed, and their mean time as a multiple of a call.
func (s slowService) run(t *testing.T, seeds uint64, phases ...loadPhase) (served, slowdown float64) {
	r := &slowRun{slowService: s}
	for seed := range seeds {
		synctest.Test(t, func(t *testing.T) {
			r.guard, r.busyUntil = newAdaptive(t, s.config), make([]time.Time, s.workers)
			random := rand.New(rand.NewPCG(seed+1, 1))
			var calls sync.WaitGroup
			for i, p := range phases {
				for range p.calls {
					work := time.Duration(float64(s.call) * (0.8 + 0.4*random.Float64()))
					if random.Float64() < s.hangs || p.stalled {
						work = s.timeout + time.Second
					}
					calls.Go(func() { r.serve(work, i == len(phases)-1) })
					time.Sleep(time.Duration(random.ExpFloat64() * float64(s.call) / p.concurrent))
				}
			}
			calls.Wait()
		})
	}
	offered := float64(seeds) * float64(phases[len(phases)-1].calls)
	return float64(r.served) / offered, float64(r.totalTime) / float64(r.served) / float64(s.call)
}

// After the stall, the limit has 150 times the length of a call to grow back.
func TestAdaptiveRecoversAfterAStallOfLongCalls(t *testing.T) {
	for _, call := range []time.Duration{3 * time.Second, 5 * time.Second} {
		t.Run(call.String(), func(t *testing.T) {
			s := slowService{call: call, timeout: 6 * call}
			served, _ := s.run(t, 4, loadPhase{200, 10, false}, loadPhase{600, 10, true}, loadPhase{1500, 10, false}, loadPhase{300, 10, false})
			require.Greater(t, served, 0.95)
		})
	}
}

// A limit that grows only after windows without any lost call would stay low here.
func TestAdaptiveRecoversWithFewCallsOfWhichSomeTimeOut(t *testing.T) {
	s := slowService{call: time.Second, timeout: 4 * time.Second, hangs: 0.05}
	served, _ := s.run(t, 4, loadPhase{50, 0.6, false}, loadPhase{370, 0.6, true}, loadPhase{1200, 0.6, false}, loadPhase{300, 0.6, false})
	require.Greater(t, served, 0.88, "0.95 is possible")
}

// The service is offered twice its capacity. A step of growth after every long window would undo the cuts for timeouts.
func TestOverloadedServiceWithLongCallsKeepsAShortQueue(t *testing.T) {
	for name, s := range map[string]slowService{
		"timeout of three calls": {call: 5 * time.Second, timeout: 15 * time.Second},
		"timeout of six calls":   {call: 5 * time.Second, timeout: 30 * time.Second},
		"Min":                    {call: 20 * time.Second, timeout: 2 * time.Minute, config: breaker.AdaptiveConfig{Min: 2}},
		"short Remeasure": {
			call: 200 * time.Millisecond, timeout: time.Second,
			config: breaker.AdaptiveConfig{Algorithm: breaker.Gradient{Remeasure: time.Second}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			s.workers = 1
			served, slowdown := s.run(t, 4, loadPhase{40, 0.5, false}, loadPhase{500, 2, false}, loadPhase{700, 2, false})
			require.Greater(t, served, 0.33, "0.5 is possible")
			require.Less(t, slowdown, 3.0)
		})
	}
}

// No timeout shows the queue here. A step of growth after a window whose calls began before the
// measurement would raise the limit again and again.
func TestLimitDoesNotRunAwayWithLongCallsAndNoTimeout(t *testing.T) {
	s := slowService{call: time.Minute, timeout: 100 * time.Hour, workers: 30}
	served, slowdown := s.run(t, 2, loadPhase{2500, 60, false}, loadPhase{1000, 60, false})
	require.Greater(t, served, 0.1, "0.5 is possible")
	require.Less(t, slowdown, 2.0)
}
