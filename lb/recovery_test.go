package lb_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/lb"
)

// The calls never overlap, so only the estimates of the balancer decide.
func TestLatencyAwareRestoresTheShareAfterAFault(t *testing.T) {
	type answer func(call int) (time.Duration, error)
	healthy := func(int) (time.Duration, error) { return time.Millisecond, nil }
	for name, fault := range map[string]answer{
		"failing":        func(int) (time.Duration, error) { return time.Millisecond, errService },
		"partly failing": func(call int) (time.Duration, error) { return time.Millisecond, []error{errService, nil, nil}[call%3] },
		"slow":           func(int) (time.Duration, error) { return 20 * time.Millisecond, nil },
	} {
		t.Run(name, func(t *testing.T) {
			c := newClock()
			b := newBalancer(t, lb.Config{Seed: 1, Now: c.now, DisableEjection: true}, backends(3)...)
			run := func(seconds int, b0 answer) (share float64) {
				calls := 0
				for range 200 * seconds {
					p := pick(t, b, lb.Request{})
					latency, err := healthy(0)
					if p.Backend().Name == "b0" {
						latency, err = b0(calls)
						calls++
					}
					c.advance(latency)
					p.Done(err)
					c.advance(4 * time.Millisecond)
				}
				return float64(calls) / float64(200*seconds)
			}
			run(5, healthy)
			require.Less(t, run(10, fault), 0.02)
			run(15, healthy)
			require.InDelta(t, 1.0/3, run(5, healthy), 0.05)
		})
	}
}

func TestLatencyRisesAfterAVeryShortFirstAnswer(t *testing.T) {
	for _, first := range []time.Duration{0, 100} {
		c := newClock()
		b := newBalancer(t, lb.Config{Seed: 1, Now: c.now}, backends(1)...)
		call := func(latency time.Duration, err error) {
			p := pick(t, b, lb.Request{})
			c.advance(latency)
			p.Done(err)
		}
		call(10*time.Second, errService)
		call(first, nil)
		for range 400 {
			call(50*time.Millisecond, nil)
		}
		require.InEpsilon(t, 50*time.Millisecond, status(t, b, "b0").Latency, 0.05, "after an answer in %v", first)
	}
}
