package lb

import (
	"slices"
	"sync/atomic"
)

// An ejection holds whether and until when a backend is ejected, and its history. It never
// reads the clock.
type ejection struct {
	until       int64 // when the ejection ends; 0 if the backend is not ejected
	endedAt     int64 // when the last ejection ended
	repeated    int   // ejections since the backend last stayed in for MaxFor
	total       int
	beyondShare bool // the latest ejection does not count towards MaxShare
}

func (e *ejection) active() bool { return e.until != 0 }

// begin ejects the backend. Each repeated ejection lasts twice as long as the one before.
func (e *ejection) begin(c *EjectionConfig, now int64) {
	if now-e.endedAt > int64(c.MaxFor) {
		e.repeated = 0
	}
	duration := c.For
	for i := 0; i < e.repeated && duration < c.MaxFor; i++ {
		duration = min(2*duration, c.MaxFor)
	}
	e.until = now + int64(duration)
	e.repeated++
	e.total++
	e.beyondShare = false
}

// beginBeyondShare ejects the backend although MaxShare is reached. The time does not grow, because
// the remaining backends may be overloaded, and a call that cannot connect is safe to repeat.
func (e *ejection) beginBeyondShare(c *EjectionConfig, now int64) {
	e.until = now + int64(c.For)
	e.total++
	e.beyondShare = true
}

func (e *ejection) end(now int64) { e.until, e.endedAt = 0, now }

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

// countsForEjection reports whether a call picked from the given snapshot counts towards
// ejection. A call that began before the last ejection ended does not.
func (be *backend) countsForEjection(version uint64) bool {
	return version >= be.oldestCountedSnapshot.Load()
}

// recordFailure counts a failed call and ejects the backend after
// EjectionConfig.Consecutive failures in a row. unreachable means that the call got no connection.
func (be *backend) recordFailure(version uint64, unreachable bool) {
	b := be.balancer
	limit := uint32(b.config.Ejection.Consecutive)
	if limit == 0 || !be.countsForEjection(version) || be.failures.Add(1)%limit != 0 {
		return
	}
	now := b.now()
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.eject(be, now, unreachable) {
		b.rebuild(now)
	}
}

// roundingTolerance compensates for products such as 0.29*100, which is slightly below 29.
const roundingTolerance = 1e-6

// eject ejects a backend and reports whether it did. It does nothing if the backend has been
// removed or is already ejected. If EjectionConfig.MaxShare is reached, it ejects only a backend that
// backups can replace, or an unreachable one for which there is an alternative. b.mu must be held.
func (b *Balancer) eject(be *backend, now int64, unreachable bool) bool {
	if b.backends[be.name] != be || be.ejection.active() || len(b.order) < 2 {
		return false
	}
	ejected := 0
	for _, other := range b.order {
		if other.ejection.active() && !other.ejection.beyondShare {
			ejected++
		}
	}
	limit := max(1, int(b.config.Ejection.MaxShare*float64(len(b.order))+roundingTolerance))
	switch {
	case ejected < limit, b.backupsCanReplace(be):
		be.ejection.begin(&b.config.Ejection, now)
	case unreachable && b.hasAlternativeTo(be):
		be.ejection.beginBeyondShare(&b.config.Ejection, now)
	default:
		return false
	}
	b.ejections++
	return true
}

// staleFactor is how many times more failures in a row than an unreachable backend another one needs
// to be ejected in its favour. The first backend has had so few calls that it may have recovered.
const staleFactor = 20

// hasAlternativeTo reports whether another backend may accept the calls of an unreachable one. Otherwise
// the whole service is down, and an ejection would only lead to panic mode. For the last available
// backend, that mode is the alternative, because the ejected ones may have recovered.
func (b *Balancer) hasAlternativeTo(be *backend) bool {
	if len(b.current.Load().backups) > 0 || b.prefersSomeBackends() {
		return true
	}
	isLast := be.state() == Available
	fewFailures := be.failures.Load() / staleFactor
	for _, other := range b.order {
		if other == be || other.state() != Available {
			continue
		}
		if other.failedDial.Load() == 0 || other.failures.Load() < fewFailures {
			return true
		}
		isLast = false
	}
	return isLast
}

// prefersSomeBackends reports whether the backends differ in priority or weight, or only some are in
// this client's zone. An outage ejects the preferred ones first. Without panic mode, the others would
// then keep all calls after the outage.
func (b *Balancer) prefersSomeBackends() bool {
	first := b.order[0]
	return slices.ContainsFunc(b.order, func(be *backend) bool {
		return be.priority() != first.priority() || b.weight(be) != b.weight(first) || b.isLocal(be) != b.isLocal(first)
	})
}

// backupsCanReplace reports whether all backends with the priority of be are failing, and backups
// for them are available.
func (b *Balancer) backupsCanReplace(be *backend) bool {
	hasBackup := false
	for _, other := range b.order {
		if other.state() != Available {
			continue
		}
		if other.priority() > be.priority() {
			hasBackup = true
		} else if other.priority() == be.priority() && other.failures.Load() < uint32(max(1, b.config.Ejection.Consecutive)) {
			return false
		}
	}
	return hasBackup
}

// endEjections ends the ejections that are over and schedules the rebuild of s for the end
// of the next one. b.mu must be held.
func (b *Balancer) endEjections(s *snapshot, now int64) {
	for _, be := range b.order {
		switch {
		case !be.ejection.active():
		case be.ejection.until > now:
			s.rebuildAt = min(s.rebuildAt, be.ejection.until)
		default:
			be.ejection.end(now)
			be.oldestCountedSnapshot.Store(s.version)
			be.intervalCalls.reset() // drops the results of calls that began before the ejection
			if limit := b.config.Ejection.Consecutive; limit > 0 {
				be.failures.Store(uint32(limit) - 1) // a single failure ejects it again
			}
			b.startSlowStart(be, now)
		}
	}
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
		if outlier && b.eject(b.order[i], now, false) {
			changed = true
		}
	}
	if changed {
		b.rebuild(now)
	}
}
