package breaker

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/validate"
)

// A queueingService simulates a service that handles capacity calls at the same time
// and queues the others. Its latency grows in proportion to the queue. All of the limit
// is always in use.
type queueingService struct {
	capacity float64
	latency  time.Duration // without a queue
	now      time.Duration
}

// window returns the sample of one window under the given limit.
func (q *queueingService) window(limit float64) sample {
	q.now += 100 * time.Millisecond
	latency := time.Duration(float64(q.latency) * max(1, limit/q.capacity))
	return sample{now: q.now, latency: latency, successes: 100, maxInUse: int(limit)}
}

// run returns the limits that a controller sets in n windows.
func (q *queueingService) run(c controller, limit float64, n int) (limits []float64) {
	for range n {
		limit = max(1, c.nextLimit(limit, q.window(limit)))
		limits = append(limits, limit)
	}
	return limits
}

func newGradient(t *testing.T) controller {
	check := validate.New(ErrInvalid, "AdaptiveConfig")
	c := Gradient{}.withDefaults(check).newController()
	require.NoError(t, check.Err())
	return c
}

func TestGradientGrowsFastUntilTheServiceHasAQueue(t *testing.T) {
	q := &queueingService{capacity: 1000, latency: 10 * time.Millisecond}
	limits := q.run(newGradient(t), 1, 25)
	require.Greater(t, limits[24], 900.0, "after 25 windows: %.0f", limits)
	require.Less(t, limits[24], 2500.0)
}

func TestGradientMeasuresTheBaselineWhenTheFirstLimitIsTooHigh(t *testing.T) {
	for name, maxLimit := range map[string]float64{"below Max": math.Inf(1), "at Max": 10_000} {
		q := &queueingService{capacity: 10, latency: 10 * time.Millisecond}
		c := newGradient(t)
		limit := 10_000.0
		for range 17 {
			limit = min(maxLimit, c.nextLimit(limit, q.window(limit)))
		}
		require.InDelta(t, 10e6, c.(*gradient).baseline, 1e6, "%s: the latency without a queue", name)
		require.Less(t, limit, 40.0, "%s: close to the capacity", name)
	}
}

func TestGradientDoesNotHalveTheLimitWithoutOverload(t *testing.T) {
	for _, inUse := range []int{5, 12, 20} {
		c := newGradient(t)
		limit := 20.0
		for i := range 100 {
			now := time.Duration(i+1) * 100 * time.Millisecond
			limit = c.nextLimit(limit, sample{now: now, latency: 20 * time.Millisecond, successes: 60, maxInUse: inUse})
			require.GreaterOrEqual(t, limit, 20.0, "%d in use, window %d", inUse, i)
		}
		require.Less(t, limit, 70.0, "it does not grow while less than half of it is in use")
	}
}

func TestGradientSettlesJustAboveTheCapacity(t *testing.T) {
	for _, capacity := range []float64{3, 10, 100, 1000} {
		q := &queueingService{capacity: capacity, latency: 10 * time.Millisecond}
		limits := q.run(newGradient(t), 20, 200)
		last := limits[len(limits)-1]
		require.Greater(t, last, capacity)
		require.Less(t, last, 3*capacity, "%.0f", limits)
	}
}

func TestGradientMeasuresTheBaselineAgain(t *testing.T) {
	q := &queueingService{capacity: 10, latency: 10 * time.Millisecond}
	c := newGradient(t)
	limits := q.run(c, 20, 250)
	low := 0
	for _, limit := range q.run(c, limits[249], 600) {
		if limit < 10 {
			low++
		}
	}
	require.InDelta(t, 10e6, c.(*gradient).baseline, 1e6)
	require.LessOrEqual(t, low, 6, "of 600 windows have a limit below the capacity")
}

// The service handles as many calls as before, but each takes longer. That is not a queue.
func TestGradientFindsTheNewLatencyOfAServiceThatBecameSlower(t *testing.T) {
	for _, capacity := range []float64{10, 100, 1000} {
		q := &queueingService{capacity: capacity, latency: 10 * time.Millisecond}
		c := newGradient(t)
		before := q.run(c, 20, 250)
		q.latency = 100 * time.Millisecond
		after := q.run(c, before[249], 20)
		require.InDelta(t, 100e6, c.(*gradient).baseline, 10e6)
		require.Greater(t, after[19], 0.9*capacity, "%.0f", after)
	}
}

func TestGradientCutsTheLimitByTheShareOfFailures(t *testing.T) {
	q := &queueingService{capacity: 100, latency: 10 * time.Millisecond}
	c := newGradient(t)
	limits := q.run(c, 20, 100)
	limit := limits[99]
	none, half, all := q.window(limit), q.window(limit), q.window(limit)
	half.successes, half.overloads = 50, 50
	all.successes, all.overloads = 0, 100
	require.Less(t, c.nextLimit(limit, half), c.nextLimit(limit, none))
	require.InDelta(t, limit/2, c.nextLimit(limit, all), 1e-9)
}

func TestAIMDAddsOneOrBacksOff(t *testing.T) {
	check := validate.New(ErrInvalid, "AdaptiveConfig")
	a := AIMD{}.withDefaults(check).newController()
	require.InDelta(t, 21, a.nextLimit(20, sample{successes: 10, latency: time.Second, maxInUse: 20}), 1e-9)
	require.InDelta(t, 18, a.nextLimit(20, sample{successes: 10, latency: time.Second + 1, maxInUse: 20}), 1e-9)
	require.InDelta(t, 18, a.nextLimit(20, sample{successes: 99, overloads: 1, maxInUse: 20}), 1e-9)
	require.InDelta(t, 20, a.nextLimit(20, sample{successes: 10, maxInUse: 9}), 1e-9)
}

func TestMaxLatencyLowersTheLimitWhateverTheBaselineIs(t *testing.T) {
	for text, want := range map[string]float64{
		"gradient":                  150,
		"gradient maxlatency=1s":    150,
		"gradient maxlatency=800ms": 80,
		"gradient maxlatency=1ms":   50,
	} {
		algorithm, err := parseAlgorithm(text)
		require.NoError(t, err)
		c := algorithm.withDefaults(validate.New(ErrInvalid, "AdaptiveConfig")).newController()
		require.InDelta(t, want, c.nextLimit(100, sample{latency: time.Second, successes: 20, maxInUse: 100}), 0.01, text)
		idle := sample{latency: time.Second, successes: 20, maxInUse: 10}
		require.InDelta(t, 100, c.nextLimit(100, idle), 0.01, "an idle limit stays")
		idle.hangUps.recordHangUp(time.Second)
		require.InDelta(t, min(want, 100), c.nextLimit(100, idle), 0.01, "unless callers give up")
	}
}

func TestOnlyAnUncertainMeanProlongsAWindow(t *testing.T) {
	for name, test := range map[string]struct {
		change func(*sample)
		want   bool
	}{
		"few mixed calls": {func(*sample) {}, true},
		"a few losses":    {func(s *sample) { s.overloads = 5 }, true},
		"many losses":     {func(s *sample) { s.overloads = 6 }, false},
		"many calls":      {func(s *sample) { s.successes = 1000 }, false},
		"similar calls":   {func(s *sample) { s.deviation = 0.9e6 }, false},
		"a long window":   {func(s *sample) { s.length = 3 * time.Second }, false},
	} {
		s := sample{length: time.Second, latency: time.Millisecond, deviation: 3e6, successes: 40}
		test.change(&s)
		require.Equal(t, test.want, newGradient(t).needsMoreCalls(s), name)
		require.False(t, AIMD{}.needsMoreCalls(s), name)
	}
}

func TestSpreadCountsSlowCallsButNoStall(t *testing.T) {
	var mixed, stalled spread
	for i := range 500 {
		mixed.record(time.Millisecond + time.Duration(i%10/9)*time.Second)
		stalled.record(time.Millisecond + time.Duration(i/100%2)*time.Second)
	}
	require.InEpsilon(t, 0.3e9, mixed.deviation(), 0.1)
	require.Zero(t, stalled.deviation())
}
