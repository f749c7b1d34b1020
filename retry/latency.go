package retry

import (
	"cmp"
	"math"
	"math/bits"
	"sync"
	"time"

	"github.com/parley-go/parley/internal/validate"
)

// A Latency computes the delay for [HedgePolicy] from the latency of recent calls, so
// that only the slowest calls are hedged. Create one for each kind of call with
// [NewLatency]. It is safe for concurrent use.
type Latency struct {
	config LatencyConfig

	mu           sync.Mutex
	recent       []uint16            // a ring buffer with the bucket of each recent call
	next         int                 // the index in recent that the next call is written to, once it is full
	counts       [bucketCount]uint32 // how many calls in recent are in each bucket
	sinceCompute int                 // calls since delay was computed
	delay        time.Duration       // 0 until there are minCalls
}

// LatencyConfig configures a [Latency]. The zero value hedges the slowest 5% of calls,
// measured by the last 1,000.
type LatencyConfig struct {
	// Percentile is the share of calls that are not hedged, above 0 and below 1.
	// Default 0.95.
	Percentile float64
	// Window is how many recent calls count, from 20 to 1,000,000. Default 1,000.
	Window int
	// Min and Max are the bounds of the delay. Default 1 ms, and no upper bound.
	Min, Max time.Duration
}

const (
	minCalls     = 20 // before there is a delay
	computeEvery = 32 // calls
	maxDuration  = time.Duration(math.MaxInt64)

	// Latencies are rounded up to buckets. Each power of two is split into 16 buckets.
	bucketBits  = 4
	bucketCount = 60 << bucketBits
)

// NewLatency returns a Latency that has seen no calls. If a field of config is invalid,
// it returns an error that matches ErrInvalid.
func NewLatency(config LatencyConfig) (*Latency, error) {
	c, check := config, validate.New(ErrInvalid, "LatencyConfig")
	c.Percentile = cmp.Or(c.Percentile, 0.95)
	check.Field(c.Percentile > 0 && c.Percentile < 1, "Percentile", c.Percentile, "above 0 and below 1")
	c.Window = cmp.Or(c.Window, 1000)
	check.Field(c.Window >= minCalls && c.Window <= 1e6, "Window", c.Window, "from 20 to 1000000")
	check.Field(c.Min >= 0, "Min", c.Min, "at least 0")
	checkUnit(check, "Min", c.Min)
	checkUnit(check, "Max", c.Max)
	c.Max = cmp.Or(c.Max, maxDuration)
	check.Field(c.Max >= c.Min, "Max", c.Max, "at least Min")
	if err := check.Err(); err != nil {
		return nil, err
	}
	c.Min = cmp.Or(c.Min, min(time.Millisecond, c.Max))
	return &Latency{config: c, recent: make([]uint16, 0, c.Window)}, nil
}

// Observe records the latency of one successful call. Also use it for a call that failed or
// was cancelled after running for longer than HedgeDelay. Hedge and HedgeRoundTripper call
// Observe themselves.
func (l *Latency) Observe(d time.Duration) {
	bucket := bucketOf(d)
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.recent) < cap(l.recent) {
		l.recent = append(l.recent, bucket)
	} else {
		l.counts[l.recent[l.next]]--
		l.recent[l.next] = bucket
		l.next = (l.next + 1) % len(l.recent)
	}
	l.counts[bucket]++
	if l.sinceCompute++; l.sinceCompute >= computeEvery || len(l.recent) == minCalls {
		l.sinceCompute = 0
		l.computeDelay()
	}
}

// HedgeDelay returns the delay after which a call should be hedged. It is the
// percentile of the recent calls, within Min and Max. ok is false until 20 calls have
// been observed.
func (l *Latency) HedgeDelay() (delay time.Duration, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.delay, l.delay > 0
}

// computeDelay finds the bucket of the percentile. It counts from the slowest calls,
// because there are few above the percentile. The caller holds mu.
func (l *Latency) computeDelay() {
	if len(l.recent) < minCalls {
		return
	}
	calls := float64(len(l.recent))
	above := uint32(calls - math.Ceil(calls*l.config.Percentile))
	bucket := bucketCount - 1
	for seen := l.counts[bucket]; seen <= above && bucket > 0; seen += l.counts[bucket] {
		bucket--
	}
	l.delay = min(max(bucketMax(bucket), l.config.Min), l.config.Max)
}

// bucketOf returns the bucket of a latency. The first 16 buckets are one nanosecond
// each.
func bucketOf(d time.Duration) uint16 {
	ns := uint64(max(d, 0))
	if ns < 1<<bucketBits {
		return uint16(ns)
	}
	exponent := bits.Len64(ns) - 1 - bucketBits
	return uint16(exponent<<bucketBits + int(ns>>exponent))
}

// bucketMax returns the longest latency in a bucket.
func bucketMax(bucket int) time.Duration {
	if bucket < 1<<bucketBits {
		return time.Duration(bucket)
	}
	exponent := bucket>>bucketBits - 1
	fraction := uint64(bucket&(1<<bucketBits-1)) + 1<<bucketBits
	return time.Duration((fraction+1)<<exponent - 1)
}
