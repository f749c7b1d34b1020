package cache_test

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/maypok86/otter/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/cache"
)

const (
	ttlEntries = 500
	traceStep  = 20 * time.Millisecond
)

// A ttlTrace has one read for each traceStep of virtual time.
type ttlTrace struct {
	name string
	key  func(i, zipf uint64) uint64
	ttl  func(key string) time.Duration
}

func oneMinute(string) time.Duration { return time.Minute }

func ttlTraces() []ttlTrace {
	// Sessions begin at a steady rate. Each is read when it begins, and then after equal pauses.
	sessions := func(reads, sessionsInAPause uint64) func(i, _ uint64) uint64 {
		return func(i, _ uint64) uint64 { return 1e6 + i/reads - i%reads*sessionsInAPause }
	}
	twelveSeconds := func(string) time.Duration { return 12 * time.Second }
	zipf := func(_, zipf uint64) uint64 { return zipf }
	return []ttlTrace{
		{"two reads", sessions(2, 200), twelveSeconds},
		{"three reads", sessions(3, 75), twelveSeconds},
		{"zipf", zipf, oneMinute},
		{"zipf, all fit", zipf, twelveSeconds},
		{"moving zipf", func(i, zipf uint64) uint64 { return zipf + i/6000*1e5 }, oneMinute},
		{"zipf, own TTLs", zipf, func(key string) time.Duration {
			return []time.Duration{5 * time.Second, 5 * time.Minute}[key[len(key)-1]%2]
		}},
		{"loop", func(i, _ uint64) uint64 { return i % 625 }, oneMinute},
	}
}

// virtualClock gives otter the time of the synctest bubble.
type virtualClock struct{}

func (virtualClock) NowNano() int64                        { return time.Now().UnixNano() }
func (virtualClock) Tick(d time.Duration) <-chan time.Time { return time.Tick(d) }

func startParleyWithTTL(t *testing.T, trace ttlTrace, load loadFunc) getFunc {
	c, err := cache.Start(cache.Config{
		MaxBytes: ttlEntries * (keySize + valueSize + 160), TTL: time.Hour,
		LoadWithTTL: func(ctx context.Context, key string) ([]byte, time.Duration, error) {
			value, err := load(ctx, key)
			return value, trace.ttl(key), err
		},
	})
	require.NoError(t, err)
	t.Cleanup(func() { c.Close() })
	return func(key string) error {
		_, err := c.Get(context.Background(), key)
		return err
	}
}

func startOtterWithTTL(t *testing.T, trace ttlTrace, load loadFunc) getFunc {
	c := otter.Must(&otter.Options[string, []byte]{
		MaximumSize: ttlEntries, Clock: virtualClock{},
		ExpiryCalculator: otter.ExpiryWritingFunc(func(e otter.Entry[string, []byte]) time.Duration { return trace.ttl(e.Key) }),
	})
	t.Cleanup(func() { c.StopAllGoroutines() })
	return func(key string) error {
		_, err := c.Get(context.Background(), key, otter.LoaderFunc[string, []byte](load))
		return err
	}
}

// replay returns the reads that did not wait for a load, and the loads, both as percent of all reads.
func replay(t *testing.T, trace ttlTrace, start func(*testing.T, ttlTrace, loadFunc) getFunc) (hits, loads float64) {
	const reads = uint64(20 * time.Minute / traceStep)
	synctest.Test(t, func(t *testing.T) {
		var loaded atomic.Int64
		value := make([]byte, valueSize)
		get := start(t, trace, func(context.Context, string) ([]byte, error) {
			loaded.Add(1)
			time.Sleep(time.Millisecond)
			return value, nil
		})
		zipf := rand.NewZipf(rand.New(rand.NewPCG(1, 2)), 1.01, 1, 99_999)
		for i := range reads {
			began := time.Now()
			require.NoError(t, get(keyOf(trace.key(i, zipf.Uint64()))))
			if time.Since(began) == 0 {
				hits++
			}
			time.Sleep(traceStep - time.Since(began))
		}
		loads = float64(loaded.Load())
	})
	return 100 * hits / float64(reads), 100 * loads / float64(reads)
}

// TestHitRatesWithTTL logs the rows of the last table in results/cache.md.
func TestHitRatesWithTTL(t *testing.T) {
	for _, trace := range ttlTraces() {
		hits, loads := replay(t, trace, startParleyWithTTL)
		otterHits, otterLoads := replay(t, trace, startOtterWithTTL)
		t.Logf("| %s | %.1f | %.1f | %.1f | %.1f |", trace.name, hits, otterHits, loads, otterLoads)
		assert.Greater(t, hits, otterHits-1, "%s: more than the noise below otter", trace.name)
	}
}
