package behaviour

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/parley-go/parley/breaker"
)

// A breaker without a window guards a service whose calls overlap, and of which a few may fail at once. In
// an outage, some calls fail at once and the others hang. The numbers lie on both sides of each rule that
// ends the warm-up.
func TestWarmUpOfABreaker(t *testing.T) {
	situations(t, "breaker/warm-up", 100, func(_ *testing.T, s *situation) {
		latency := pick(s, 50*time.Millisecond, 2*time.Second, time.Minute)
		load := drawLongLoad(s, 6000, latency, pick(s, 2.0, 20, 200, 1000))
		config := breaker.Config{Consecutive: mostly(s, 5, 20), Seed: s.Inner}
		noise, refused := pick(s, 0, 0.02, 0.05), pick(s, 0, 0.25, 0.5, 1)
		outage := pick(s, "no outage", "an outage from the start", "an outage in the second half", "an outage that spares the probes")
		if s.chance(0.05) { // 1,000 runs of failures end the warm-up, after about 4,000 calls
			load = drawLongLoad(s, 6000, latency, 2000)
			config.Consecutive, refused, outage = 20, 0.5, "an outage from the start"
		}
		s.say("Consecutive %d, %v fail at once", config.Consecutive, noise)
		s.say("%s", outage)
		sayIf(s, outage != "no outage", "it refuses %v", refused)

		b, start := callMust(breaker.New(config)), time.Now()
		var previous atomic.Int64 // when the latest call reached the service
		isDown := func() bool {
			now := time.Since(start)
			pause := now - time.Duration(previous.Swap(int64(now)))
			switch outage {
			case "an outage from the start":
				return now < load.length*3/4
			case "an outage in the second half":
				return now > load.length/2
			case "an outage that spares the probes":
				return now > load.length/2 && pause < 3*time.Second
			}
			return false
		}
		load.run(s, 0, func(ctx context.Context, job callJob) error {
			return breaker.Run(ctx, b, func(ctx context.Context) error {
				luck := luckOf(s, job)
				takes, failing := time.Duration((0.5+luck.Float64())*float64(latency)), noise
				if isDown() {
					s.cost("calls_in_the_outage", 1)
					takes, failing = 2*load.timeout, refused
				}
				if luck.Float64() < failing {
					return errors.Join(callSleep(ctx, time.Millisecond), errors.New("failed"))
				}
				return callSleep(ctx, takes)
			})
		})
	})
}
