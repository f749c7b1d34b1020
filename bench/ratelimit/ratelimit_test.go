package ratelimit_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// compare measures each implementation, first with one goroutine and then with one on each CPU.
func compare(b *testing.B, impls map[string]func() bool) {
	for _, goroutines := range []string{"1", "cpus"} {
		for _, impl := range implNames {
			op := impls[impl]
			if op == nil {
				continue
			}
			b.Run("goroutines="+goroutines+"/impl="+impl, func(b *testing.B) {
				b.ReportAllocs()
				if goroutines == "1" {
					for b.Loop() {
						op()
					}
					return
				}
				b.RunParallel(func(pb *testing.PB) {
					for pb.Next() {
						op()
					}
				})
			})
		}
	}
}

// BenchmarkAllowed measures calls below the limit.
func BenchmarkAllowed(b *testing.B) {
	impls, _ := newLimiters(b, 1e9, 1e9, time.Second)
	compare(b, impls)
}

// BenchmarkDenied measures calls above the limit.
func BenchmarkDenied(b *testing.B) {
	impls, _ := newLimiters(b, 1, 1, time.Hour)
	delete(impls, "uber") // its call would block
	for _, op := range impls {
		op()
	}
	compare(b, impls)
}

// BenchmarkAccuracy counts how many events each limiter allows in 200 ms, if goroutines ask
// as fast as possible. %off is how far this is from limit * time, and %over is how far it is above.
// One event more or less does not count, because it can be due just as the run ends.
//
// Limiters with a burst have one of a tenth of a second, and begin with an empty bucket. So they can
// catch up if the operating system interrupts the goroutines. go.uber.org/ratelimit and failsafe-go
// have no burst: on a busy machine, such interruptions are a part of their error. go-limiter has
// fixed windows of a tenth of a second.
//
// x/time/rate reads the clock before it takes its lock. A goroutine that has waited in between can set
// the time of the limiter back, so that tokens are added twice. How often that happens varies widely.
func BenchmarkAccuracy(b *testing.B) {
	duration := 200 * time.Millisecond
	if testing.Short() {
		duration = 20 * time.Millisecond
	}
	for _, perSecond := range []int{1000, 100_000, 10_000_000} {
		burst := perSecond / 10
		for _, goroutines := range []int{2, 1000} {
			for _, impl := range implNames {
				b.Run(fmt.Sprintf("limit=%d/goroutines=%d/impl=%s", perSecond, goroutines, impl), func(b *testing.B) {
					for b.Loop() {
						allow, drain := newLimiters(b, burst, burst, time.Second/10)
						began := time.Now()
						if takeBurst := drain[impl]; takeBurst != nil && !takeBurst() {
							b.Fatal("the new bucket was not full")
						}
						n, took := countAllowed(allow[impl], began, goroutines, duration)
						ideal := float64(perSecond) * took.Seconds()
						over, under := max(0, n-math.Floor(ideal)-1), max(0, math.Floor(ideal)-1-n)
						b.ReportMetric(100*(over+under)/ideal, "%off")
						b.ReportMetric(100*over/ideal, "%over")
						b.ReportMetric(0, "ns/op") // would be the duration of the test
					}
				})
			}
		}
	}
}

// countAllowed calls op from many goroutines until duration has passed since began. It returns how
// many events were allowed, and the time at which the first goroutine stopped. Later events do not
// count.
func countAllowed(op func() bool, began time.Time, goroutines int, duration time.Duration) (n float64, took time.Duration) {
	var admitted, stoppedAt atomic.Int64 // stoppedAt is 0 until the first goroutine stops
	var wg sync.WaitGroup
	for range goroutines {
		wg.Go(func() {
			allowed := int64(0)
			for stoppedAt.Load() == 0 {
				if op() && stoppedAt.Load() == 0 {
					allowed++
				}
				if now := time.Since(began); now >= duration {
					stoppedAt.CompareAndSwap(0, int64(now))
				}
			}
			admitted.Add(allowed)
		})
	}
	wg.Wait()
	return float64(admitted.Load()), time.Duration(stoppedAt.Load())
}

// BenchmarkMillionKeys takes tokens of random keys out of a million. B/key is the memory for each
// key, with its 13 bytes of text if the limiter keeps them. Parley keeps only a hash.
func BenchmarkMillionKeys(b *testing.B) {
	count := 1_000_000
	if testing.Short() {
		count = 10_000
	}
	keys := userKeys(count)
	impls := newKeyedLimiters(b, 1000, 1000, time.Hour, count)
	type filled struct {
		name        string
		allow       func(string) bool
		bytesPerKey float64
	}
	var limiters []filled
	before := heapSize()
	for _, impl := range implNames {
		newLimiter := impls[impl]
		if newLimiter == nil {
			continue
		}
		allow := newLimiter()
		for _, key := range keys {
			allow(strings.Clone(key)) // as from a request, whose text nothing else keeps
		}
		after := heapSize()
		limiters = append(limiters, filled{impl, allow, (after - before) / float64(count)})
		before = after
	}
	for _, row := range []struct {
		name       string
		goroutines int
	}{{"1", 1}, {"cpus", runtime.GOMAXPROCS(0)}} {
		for _, l := range limiters {
			b.Run("goroutines="+row.name+"/impl="+l.name, func(b *testing.B) {
				takeRandomKeys(b, row.goroutines, l.allow, keys)
				b.ReportMetric(l.bytesPerKey, "B/key")
			})
		}
	}
}

// takeRandomKeys measures allow in rounds. b.RunParallel would collect the garbage several
// times, which takes seconds with so many keys.
func takeRandomKeys(b *testing.B, goroutines int, allow func(string) bool, keys []string) {
	callsInRound := len(keys) / 20
	for b.Loop() {
		var left atomic.Int64
		left.Store(int64(callsInRound))
		var wg sync.WaitGroup
		for range goroutines {
			wg.Go(func() {
				const batch = 100
				for left.Add(-batch) >= 0 {
					for range batch {
						allow(keys[rand.IntN(len(keys))])
					}
				}
			})
		}
		wg.Wait()
	}
	b.ReportMetric(float64(b.Elapsed())/float64(b.N*callsInRound), "ns/op")
}

// BenchmarkNewKeys takes tokens of new keys. Each call evicts another key, because all remembered
// keys are limited. The other implementations keep all keys forever, or allow more events after an
// eviction, so they cannot be compared.
func BenchmarkNewKeys(b *testing.B) {
	op := newKeyedLimiters(b, 1, 1, time.Hour, 50_000)["parley"]()
	b.Run("kept=100000/impl=parley", func(b *testing.B) {
		var space [32]byte
		for i := 0; b.Loop(); i++ {
			op(string(fmt.Appendf(space[:0], "user:%08d", i)))
		}
	})
}

func heapSize() float64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc)
}
