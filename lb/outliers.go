package lb

import (
	"slices"
	"sync/atomic"

	"github.com/parley-go/parley/internal/pause"
)

// callCounts counts the calls to one backend during an EjectionConfig.Interval.
type callCounts struct {
	successes, failures atomic.Int64
	latencyCount        atomic.Int64 // how many are in latencySum
	latencySum          atomic.Int64 // in ns
}

func (c *callCounts) add(latency int64, o outcome) {
	switch o {
	case failure:
		c.failures.Add(1)
		return
	case throttled:
		return
	case canceled:
		// The latency of a cancelled call is a lower bound. Ignore it if it is below the mean.
		if float64(latency)*float64(c.latencyCount.Load()) < float64(c.latencySum.Load()) {
			return
		}
	default:
		c.successes.Add(1)
	}
	c.latencyCount.Add(1)
	c.latencySum.Add(latency)
}

// callTotals are the values of callCounts at the end of an interval.
type callTotals struct{ successes, failures, latencyCount, latencySum int64 }

// reset sets the counts to 0 and returns their last values.
func (c *callCounts) reset() callTotals {
	return callTotals{c.successes.Swap(0), c.failures.Swap(0), c.latencyCount.Swap(0), c.latencySum.Swap(0)}
}

// outliers returns for each backend whether its success rate or latency is so much worse
// than that of the others that it has to be ejected.
func (c *EjectionConfig) outliers(totals []callTotals) []bool {
	outlier := make([]bool, len(totals))
	var successes, failures int64
	var latencies []float64
	for _, t := range totals {
		successes += t.successes
		failures += t.failures
		if latency, ok := c.meanLatency(t); ok {
			latencies = append(latencies, latency)
		}
	}
	slices.Sort(latencies)
	for i, t := range totals {
		if calls := t.successes + t.failures; c.SuccessRateDrop > 0 && calls >= int64(c.MinimumCalls) {
			rate, overall := float64(t.successes)/float64(calls), float64(successes)/float64(successes+failures)
			outlier[i] = rate < overall-c.SuccessRateDrop
		}
		if latency, ok := c.meanLatency(t); ok && c.LatencyFactor > 0 {
			median := latencies[(len(latencies)-1)/2]
			outlier[i] = outlier[i] || latency > c.LatencyFactor*median
		}
	}
	return outlier
}

// meanLatency returns the mean latency of the calls that did not fail. ok is false if there were
// fewer than MinimumCalls.
func (c *EjectionConfig) meanLatency(t callTotals) (mean float64, ok bool) {
	if t.latencyCount < int64(c.MinimumCalls) {
		return 0, false
	}
	return float64(t.latencySum) / float64(t.latencyCount), true
}

// ejectOutliers compares the backends once in each EjectionConfig.Interval and ejects the
// outliers.
func (b *Balancer) ejectOutliers(now int64) {
	due := b.nextOutlierCheck.Load()
	if now < due || !b.nextOutlierCheck.CompareAndSwap(due, now+int64(b.config.Ejection.Interval)) {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	totals := make([]callTotals, len(b.order))
	for i, be := range b.order {
		totals[i] = be.intervalCalls.reset()
	}
	changed := false
	for i, outlier := range b.config.Ejection.outliers(totals) {
		if outlier && b.ejectOutlier(b.order[i], now) {
			changed = true
		}
	}
	if changed {
		b.rebuild(now)
	}
}

// roundingTolerance compensates for products such as 0.29*100, which is slightly below 29.
const roundingTolerance = 1e-6

// ejectOutlier ejects a backend for an Interval or longer, unless EjectionConfig.MaxShare is reached. It
// reports whether it did. b.mu must be held.
func (b *Balancer) ejectOutlier(be *backend, now int64) bool {
	c := &b.config.Ejection
	ejected := 0
	for _, other := range b.order {
		if other.ejection.active() {
			ejected++
		}
	}
	if !b.canEject(be) || be.suspect.Load() || ejected >= max(1, int(c.MaxShare*float64(len(b.order))+roundingTolerance)) {
		return false
	}
	b.countEjection(be, now)
	e := &be.ejection
	length := pause.Length(max(c.For, c.Interval), c.MaxFor, e.timesOutlier)
	e.pause = pause.Begin(now, length, length, 0, 0)
	e.timesOutlier++
	return true
}
