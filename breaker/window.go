package breaker

// A result is what a breaker knows about a call that has ended.
type result struct {
	outcome  Outcome
	slow     bool // took longer than Config.SlowAfter
	repeated bool // another attempt of the request has failed before
}

// counts are the numbers of calls, failures and slow calls in a window.
type counts struct{ calls, failures, slow int }

// add adds the result of a call n times. It removes the result if n is -1.
func (c *counts) add(r result, n int) {
	c.calls += n
	if r.outcome == Failure {
		c.failures += n
	}
	if r.slow {
		c.slow += n
	}
}

// A window counts the recent calls of a closed breaker. The caller holds Breaker.mu.
type window interface {
	// add records a call that ended now, on the breaker's clock, and returns the counts.
	add(now int64, r result) counts
	// count returns the counts of the calls that are still in the window.
	count(now int64) counts
}

// newWindow returns an empty window, or nil if the configuration has none.
func newWindow(c *Config) window {
	switch {
	case c.WindowCalls > 0:
		return &callWindow{results: make([]result, c.WindowCalls)}
	case c.WindowTime > 0:
		return &timeWindow{bucketTime: int64(c.WindowTime) / timeBuckets}
	}
	return nil
}

// A callWindow holds the results of the last len(results) calls.
type callWindow struct {
	results []result // a ring buffer
	next    int      // the index that the next call is written to
	counts  counts
}

func (w *callWindow) add(_ int64, r result) counts {
	if w.counts.calls == len(w.results) {
		w.counts.add(w.results[w.next], -1)
	}
	w.counts.add(r, 1)
	w.results[w.next] = r
	if w.next++; w.next == len(w.results) {
		w.next = 0
	}
	return w.counts
}

func (w *callWindow) count(int64) counts { return w.counts }

const timeBuckets = 10

// A timeWindow counts calls in buckets, each a tenth of the window long. It drops the
// oldest bucket when a new one begins.
type timeWindow struct {
	bucketTime int64
	latest     int64 // the number of the latest bucket, which is at latest%timeBuckets
	buckets    [timeBuckets]counts
	counts     counts // the sum of all buckets
}

func (w *timeWindow) add(now int64, r result) counts {
	w.advance(now)
	w.buckets[w.latest%timeBuckets].add(r, 1)
	w.counts.add(r, 1)
	return w.counts
}

func (w *timeWindow) count(now int64) counts {
	w.advance(now)
	return w.counts
}

// advance begins the bucket that now belongs to, and empties those that have left the
// window.
func (w *timeWindow) advance(now int64) {
	current := now / w.bucketTime
	for n := max(w.latest+1, current-timeBuckets+1); n <= current; n++ {
		bucket := &w.buckets[n%timeBuckets]
		w.counts.calls -= bucket.calls
		w.counts.failures -= bucket.failures
		w.counts.slow -= bucket.slow
		*bucket = counts{}
	}
	w.latest = max(w.latest, current)
}
