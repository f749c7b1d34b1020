package ordinary

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport/sim"
)

const (
	ms  = time.Millisecond
	day = 24 * time.Hour
)

// TestMain saves processor time, because virtual time has little work for a second thread.
func TestMain(m *testing.M) {
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(400)
	m.Run()
}

// A world is the simulation of one seed.
type world struct {
	*sim.World
	random *rand.Rand    // only for the goroutine of the test
	trip   time.Duration // the longest round trip between two nodes
}

// forSeeds runs a test for each seed that SIM_SEED and SIM_SEEDS select, also after a failure.
func forSeeds(t *testing.T, byDefault int, test func(t *testing.T, w world)) {
	first, err := strconv.ParseUint(cmp.Or(os.Getenv("SIM_SEED"), "1"), 10, 63)
	require.NoError(t, err, "SIM_SEED")
	count, err := strconv.ParseUint(cmp.Or(os.Getenv("SIM_SEEDS"), strconv.Itoa(byDefault)), 10, 30)
	require.NoError(t, err, "SIM_SEEDS")
	for seed := first; seed < first+count; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			trip := between(random, ms/5, 40*ms)
			network := sim.Faults{Delay: sim.Uniform(trip*3/10, trip/2)}
			sim.Run(t, sim.Config{Seed: seed, Faults: network, Limit: 10_000 * day, Trace: 1}, func(w *sim.World) {
				test(w.T(), world{w, random, trip})
			})
		})
	}
}

// note logs a step with its virtual time.
func (w world) note(format string, args ...any) {
	w.T().Helper()
	w.T().Logf("%v: %s", w.Elapsed().Round(ms), fmt.Sprintf(format, args...))
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func oneOf[T any](r *rand.Rand, values ...T) T { return values[r.IntN(len(values))] }

// between draws evenly among the orders of magnitude.
func between[T int | float64 | time.Duration](r *rand.Rand, low, high T) T {
	return T(float64(low) * math.Pow(float64(high)/float64(low), r.Float64()))
}

// around draws a latency that is usually within a quarter of the median.
func around(r *rand.Rand, median time.Duration) time.Duration {
	return scale(median, math.Exp(r.NormFloat64()/4))
}

func scale(d time.Duration, factor float64) time.Duration { return time.Duration(float64(d) * factor) }

// A pattern says how calls are spread over time.
type pattern string

const (
	steady      pattern = "steady"
	independent pattern = "independent" // a Poisson process
	bursty      pattern = "bursty"      // many short pauses and a few long ones
	parallel    pattern = "parallel"    // groups of four calls on average
)

var patterns = []pattern{steady, independent, bursty, parallel}

// pause draws the time until the next call. It is never a round number, so that calls and timers do not
// meet at one instant, where the order of goroutines would decide the result.
func (p pattern) pause(r *rand.Rand, mean time.Duration) time.Duration {
	var factor float64
	switch p {
	case steady:
		factor = 1
	case independent:
		factor = r.ExpFloat64()
	case bursty:
		factor = between(r, 0.01, 6.5)
	case parallel:
		factor = oneOf(r, 0, 0, 0, 4*r.ExpFloat64())
	}
	return scale(mean, factor) + between(r, ms/1000, ms/50)
}

// offer draws count calls, starts each whether or not the earlier ones have ended, and waits for all.
func (p pattern) offer(r *rand.Rand, count int, meanPause time.Duration, draw func() (call func())) {
	var calls sync.WaitGroup
	for range count {
		time.Sleep(p.pause(r, meanPause))
		calls.Go(draw())
	}
	calls.Wait()
}
