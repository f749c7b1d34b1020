package ordinary

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/lb"
)

// All backends are equally fast. The last one has a lower weight, or is in its slow start.
// The policies that only compare calls in flight promise no shares to a quiet client.
func TestCallsFollowTheWeights(t *testing.T) {
	forSeeds(t, 60, func(t *testing.T, w world) {
		const count, fullWeight = 4000, 100
		policy := oneOf[lb.Policy](w.random, nil, nil, nil, lb.Weighted{}, lb.Random{})
		calls := oneOf(w.random, patterns...)
		pause := between(w.random, 5*ms, time.Second)
		var others []lb.Backend
		for i := range between(w.random, 1, 10) {
			others = append(others, lb.Backend{Name: fmt.Sprint("b", i), Weight: fullWeight})
		}
		config := lb.Config{Policy: policy, SlowStart: day}
		weight := fullWeight / 10 // for the first tenth of SlowStart, which outlasts the calls
		last := lb.Backend{Name: "last", Weight: fullWeight}
		if w.random.IntN(3) > 0 {
			config = lb.Config{Policy: policy, DisableSlowStart: true}
			weight = oneOf(w.random, 1, 5, 10, 33, 50, fullWeight)
			last.Weight = weight
		}
		balancer := must(lb.New(config, others...))
		require.NoError(t, balancer.Add(last))

		share := float64(weight) / float64(weight+len(others)*fullWeight)
		var picks, picksUnderLoad float64
		calls.offer(w.random, count, pause, func() func() {
			pick := must(balancer.Pick(lb.Request{}))
			if pick.Backend().Name == last.Name {
				picks++
				if hasBusyBackend(balancer) {
					picksUnderLoad++
				}
			}
			latency := around(w.random, 20*ms)
			return func() {
				time.Sleep(latency)
				pick.Done(nil)
			}
		})
		w.note("policy %v, %d other backends, slow start %v, %s calls every %v", policy, len(others), config.SlowStart, calls, pause)
		w.note("%v calls for a share of %.4f, %v of them under load", picks, share, picksUnderLoad)
		for status := range balancer.Backends() {
			if status.Name == last.Name {
				require.InEpsilon(t, share, status.Share, 1e-6, "Status.Share")
			}
		}

		low, high := share*count, share*count
		if policy == nil {
			// The default policy also follows the latencies that it measures, which differ by chance.
			// It calls a backend that has been idle for some seconds, to measure it again.
			low /= 2
			high = 1.5*high + float64(w.Elapsed()/(5*time.Second)) + picksUnderLoad
		}
		// Random picks are within five standard deviations.
		requireBetween(t, "the number of calls", picks, low-5*math.Sqrt(low), high+5*math.Sqrt(high))
	})
}

// hasBusyBackend reports whether a backend has so many calls that the default policy expects it to be
// four times slower than an idle one. Such a backend loses calls whatever its weight is.
func hasBusyBackend(balancer *lb.Balancer) bool {
	for status := range balancer.Backends() {
		if status.InFlight >= 3 {
			return true
		}
	}
	return false
}
