package breaker

import (
	"context"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A healthyService has no bottleneck, and is guarded by a default Adaptive. It has its own clock and
// starts no goroutines, so that a test can afford many seeds.
type healthyService struct {
	guard   *Adaptive
	random  *rand.Rand
	now     int64
	waiting []waitingWork
	running []runningWork // in the order of their ends
	refused int
}

type waitingWork struct {
	*waiter
	work time.Duration
}

type runningWork struct{ start, end int64 }

func newHealthyService(t *testing.T, seed uint64) *healthyService {
	guard, err := NewAdaptive(AdaptiveConfig{Min: 1})
	require.NoError(t, err)
	return &healthyService{guard: guard, random: rand.New(rand.NewPCG(seed, 1))}
}

func (s *healthyService) call(work time.Duration) {
	switch _, w, err := s.guard.admitOrQueue(context.Background(), "", s.now); {
	case err != nil:
		s.refused++
	case w != nil:
		s.waiting = append(s.waiting, waitingWork{w, work})
	default:
		s.start(work)
	}
}

func (s *healthyService) start(work time.Duration) {
	end, i := s.now+int64(work), len(s.running)
	for i > 0 && s.running[i-1].end > end {
		i--
	}
	s.running = slices.Insert(s.running, i, runningWork{s.now, end})
}

func (s *healthyService) advance(d time.Duration) {
	until := s.now + int64(d)
	for len(s.running) > 0 && s.running[0].end <= until {
		call := s.running[0]
		s.running = s.running[1:]
		s.now = call.end
		s.endWaits()
		s.guard.recordCall(s.now, call.start, Success, false)
		s.guard.releaseSlot(&s.guard.anonymous, s.now)
		s.endWaits()
	}
	s.now = until
	s.endWaits()
}

// endWaits starts the calls that the guard has let in, and drops those that have waited too long.
func (s *healthyService) endWaits() {
	s.waiting = slices.DeleteFunc(s.waiting, func(w waitingWork) bool {
		switch {
		case len(w.answer) > 0 && <-w.answer == nil:
			s.start(w.work)
		case s.now-w.queuedAt >= int64(w.maxWait):
			s.guard.removeWaiter(w.waiter)
			s.refused++
		default:
			return false
		}
		return true
	})
}

// send makes calls at a steady rate, and returns how many were served a second.
func (s *healthyService) send(perSecond, seconds int, work func(*rand.Rand) time.Duration) float64 {
	s.refused = 0
	for range perSecond * seconds {
		s.call(work(s.random))
		s.advance(time.Second / time.Duration(perSecond))
	}
	return float64(perSecond) - float64(s.refused)/float64(seconds)
}

func exponential(mean time.Duration) func(*rand.Rand) time.Duration {
	return func(r *rand.Rand) time.Duration { return time.Duration(r.ExpFloat64() * float64(mean)) }
}

// fastOrSlow returns about 10 ms for nine of ten calls, and otherwise about a second.
func fastOrSlow(r *rand.Rand) time.Duration {
	work := time.Duration((0.5 + r.Float64()) * float64(10*time.Millisecond))
	if r.IntN(10) == 0 {
		return 100 * work
	}
	return work
}

func TestGradientServesFastAndSlowCalls(t *testing.T) {
	const seeds = 20
	var mean float64
	for seed := range uint64(seeds) {
		s := newHealthyService(t, seed)
		s.send(200, 60, fastOrSlow) // the limit has to grow first
		mean += s.send(200, 120, fastOrSlow) / seeds
	}
	t.Logf("served %.1f of 200 calls a second", mean)
	require.Greater(t, mean, 0.97*200)
}

func TestGradientServesOneBatchAMinute(t *testing.T) {
	s := newHealthyService(t, 0)
	for range 30 {
		for range 20 {
			s.call(200 * time.Millisecond)
		}
		s.advance(time.Minute)
	}
	require.Zero(t, s.refused)
}

// sendBatches returns how many calls were refused. Their latency varies by a tenth around the mean.
func (s *healthyService) sendBatches(count, size int, mean, interval time.Duration) (refused int) {
	s.refused = 0
	for range count {
		for range size {
			s.call(time.Duration((0.9 + s.random.Float64()/5) * float64(mean)))
		}
		s.advance(interval)
	}
	return s.refused
}

func TestGradientServesBatchesThatGrowAndBecomeSlower(t *testing.T) {
	for seed := range uint64(10) {
		s := newHealthyService(t, seed)
		s.sendBatches(20, 8, 80*time.Millisecond, 5*time.Second)
		s.sendBatches(60, 40, 160*time.Millisecond, 5*time.Second) // the limit has to grow first
		require.Zero(t, s.sendBatches(60, 40, 160*time.Millisecond, 5*time.Second), "seed %d", seed)
	}
}

func TestGradientDoesNotHalveTheLimitAfterOneSlowBatchAmongRareOnes(t *testing.T) {
	s := newHealthyService(t, 0)
	s.sendBatches(10, 20, 200*time.Millisecond, time.Minute)
	s.sendBatches(1, 20, 350*time.Millisecond, time.Minute)
	require.Zero(t, s.sendBatches(10, 20, 200*time.Millisecond, time.Minute))
}

// 500 calls a second take 20 ms, and then 200 ms. With some seeds, the limit stays low until the baseline
// is measured again, as the comment of Gradient says.
func TestGradientServesAHealthyServiceThatBecomesSlower(t *testing.T) {
	const seeds = 50
	var first, then, last []float64
	for seed := range uint64(seeds) {
		s, slow := newHealthyService(t, seed), exponential(200*time.Millisecond)
		s.send(500, 10, exponential(20*time.Millisecond))
		first = append(first, s.send(500, 5, slow))
		then = append(then, s.send(500, 45, slow)) // includes a measurement of the baseline
		last = append(last, s.send(500, 10, slow))
	}
	slices.Sort(first)
	slices.Sort(then)
	require.Greater(t, first[seeds/2], 150.0, "the median of %.0f", first)
	require.Greater(t, then[seeds/2], 475.0, "the median of %.0f", then)
	require.Greater(t, slices.Min(last), 475.0, "every seed recovers")
}
