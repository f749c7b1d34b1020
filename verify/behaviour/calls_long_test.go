package behaviour

import (
	"context"
	"errors"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/lb"
)

// drawLongLoad returns a load whose calls, pauses and timeouts lie on both sides of the half-life of
// a latency in package lb, and of Gradient.Remeasure.
func drawLongLoad(s *situation, calls int, latency time.Duration, concurrent float64) callLoad {
	return callLoad{
		calls: calls, batch: 1, keys: 1, latency: latency,
		length:  time.Duration(float64(calls) * float64(latency) / concurrent),
		timeout: time.Duration(pick(s, 3, 6, 30)) * latency,
	}
}

// luckOf returns the random numbers of one call, which do not depend on the order of the calls.
func luckOf(s *situation, job callJob) *rand.Rand {
	return rand.New(rand.NewPCG(s.Inner, uint64(job.id)))
}

// One backend behind the default policy has a fault during the second and third fifth of the time.
func TestLongCallsInAPool(t *testing.T) {
	situations(t, "lb/long-calls", 120, func(_ *testing.T, s *situation) {
		latency := pick(s, 20*time.Millisecond, 20*time.Millisecond, 5*time.Second, time.Minute, 10*time.Minute)
		gap := max(pick(s, 100*time.Millisecond, time.Second, 10*time.Second), latency/60)
		load := drawLongLoad(s, 1500, latency, float64(latency)/float64(gap))
		load.timeout = max(load.timeout, pick(s, 30*time.Second, 10*time.Minute))
		load.batch = mostly(s, 1, 30)
		fault := pick(s, "is healthy", "hangs", "hangs", "is slow", "fails every other call", "answers 429", "fails with a success")
		backends := make([]lb.Backend, pick(s, 2, 3, 3, 10))
		for i := range backends {
			backends[i].Name = strconv.Itoa(i)
		}
		s.say("one of %d backends %s", len(backends), fault)

		balancer, start := callMust(lb.New(lb.Config{Seed: s.Inner}, backends...)), time.Now()
		load.run(s, 0, func(ctx context.Context, job callJob) error {
			luck := luckOf(s, job)
			takes := time.Duration((0.5 + luck.Float64()) * float64(latency))
			var answer, inBody error
			err := lb.Run(ctx, balancer, lb.Request{}, func(ctx context.Context, b lb.Backend) error {
				switch fifth := 5 * time.Since(start) / load.length; {
				case b.Name != "0" || fifth < 1 || fifth > 2:
				case fault == "hangs":
					takes = 2 * load.timeout
				case fault == "is slow":
					takes *= 10
				case fault == "fails every other call" && luck.IntN(2) == 0:
					takes, answer = time.Millisecond, errors.New("failed")
				case fault == "answers 429":
					takes, answer = time.Millisecond, &lb.StatusError{Code: 429}
				case fault == "fails with a success":
					takes, inBody = time.Millisecond, errors.New("failed")
				}
				return errors.Join(callSleep(ctx, takes), answer)
			})
			return errors.Join(err, inBody)
		})
	})
}

// An Adaptive guards a service with few cores and long calls. The service may stall for a while.
func TestLongCallsThroughAnAdaptive(t *testing.T) {
	situations(t, "breaker/long-calls", 80, func(_ *testing.T, s *situation) {
		cores, use := pick(s, 1, 2, 8, 30), pick(s, 0.4, 0.4, 0.8, 2)
		load := drawLongLoad(s, 2000, s.span(500*time.Millisecond, time.Minute), use*float64(cores))
		stalls := s.chance(0.5)
		s.say("%d cores, a load of %v times the capacity", cores, use)
		sayIf(s, stalls, "a stall")

		guard, busy, start := callMust(breaker.NewAdaptive(breaker.AdaptiveConfig{Min: 1})), make(chan struct{}, cores), time.Now()
		load.run(s, 0, func(ctx context.Context, job callJob) error {
			takes := time.Duration((0.8 + 0.4*luckOf(s, job).Float64()) * float64(load.latency))
			if tenth := 10 * time.Since(start) / load.length; stalls && tenth >= 1 && tenth <= 2 {
				takes = 2 * load.timeout
			}
			return breaker.Run(ctx, guard, func(ctx context.Context) error {
				select {
				case busy <- struct{}{}:
					defer func() { <-busy }()
					return callSleep(ctx, takes)
				case <-ctx.Done():
					return ctx.Err()
				}
			})
		})
	})
}
