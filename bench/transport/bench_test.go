// Package transport_test compares transport/tcp with other RPC libraries. The client
// calls an echo service over loopback, in the same process. Every call has a deadline.
//
// Parley has its default settings, but only the table MutualTLS uses TLS. The case with 1,024 callers
// and bodies of 64 KiB exceeds its default limits, so it runs with a MaxQueue of 128 MiB.
package transport_test

import (
	"bytes"
	"context"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/parley-go/parley/bench/internal/processor"
)

// A call sends a request to an echo server and returns the response.
type call func(ctx context.Context, body []byte) ([]byte, error)

// An impl is one of the compared libraries.
type impl struct {
	name string
	// start starts a server and a client, which are closed at the end of b.
	start func(b testing.TB, secure bool) call
	// supportsTLS means that start can be called with secure.
	supportsTLS bool
}

var impls = []impl{
	{"parley", startParley, true},
	{"grpc", startGRPC, true},
	{"netrpc", startNetRPC, false},
	{"drpc", startDRPC, false},
	{"connect", startConnect, false},
}

// One in timedEvery calls is timed. Reading the clock for all of them would take a
// noticeable part of the time.
const timedEvery = 8

// BenchmarkCall makes calls with bodies of different sizes from one and from many
// goroutines. The callers begin calls for 250 ms, and a run lasts until the last one has ended.
func BenchmarkCall(b *testing.B) {
	for _, size := range []int{16, 1 << 10, 64 << 10} {
		for _, callers := range []int{1, 64, 1024} {
			for _, i := range impls {
				if i.name == "parley" && size*callers >= 64<<20 {
					i.start = startParleyWithLongQueue
				}
				b.Run(fmt.Sprintf("size=%d/callers=%d/impl=%s", size, callers, i.name), func(b *testing.B) {
					benchmarkCalls(b, i.start(b, false), size, callers)
				})
			}
		}
	}
}

// BenchmarkMutualTLS makes calls with certificates on both sides.
func BenchmarkMutualTLS(b *testing.B) {
	for _, size := range []int{16, 1 << 10} {
		for _, i := range impls {
			if i.supportsTLS {
				b.Run(fmt.Sprintf("size=%d/callers=64/impl=%s", size, i.name), func(b *testing.B) {
					benchmarkCalls(b, i.start(b, true), size, 64)
				})
			}
		}
	}
}

// BenchmarkSmallBesideBulk times small calls while the same client makes large ones. The processor
// time is that for each MB of the large calls, and includes the small calls of that time.
func BenchmarkSmallBesideBulk(b *testing.B) {
	const bulkCallers, bulkSize = 2, 1 << 20
	for _, i := range impls {
		b.Run("size=16/bulk=1MiB/impl="+i.name, func(b *testing.B) {
			do := i.start(b, false)
			body := bytes.Repeat([]byte{7}, 16)
			bulk := bytes.Repeat([]byte{8}, bulkSize)
			warmUp(b, do, bulk, 10)
			ctx, cancel := context.WithTimeout(b.Context(), 10*time.Minute)
			var group sync.WaitGroup
			var received atomic.Int64
			for range bulkCallers {
				group.Go(func() {
					for ctx.Err() == nil {
						response, err := do(ctx, bulk)
						if err != nil && ctx.Err() == nil {
							b.Errorf("bulk: %v", err)
							return
						}
						received.Add(int64(len(response)))
					}
				})
			}
			var samples []time.Duration
			start, cpu := time.Now(), processor.Time(b)
			for b.Loop() {
				began := time.Now()
				if _, err := do(ctx, body); err != nil {
					b.Fatal(err)
				}
				samples = append(samples, time.Since(began))
			}
			megabytes := float64(received.Load()) / 1e6
			b.ReportMetric(megabytes/time.Since(start).Seconds(), "bulk-MB/s")
			if megabytes > 0 { // a single small call can end before the first large one
				b.ReportMetric(float64((processor.Time(b)-cpu).Microseconds())/megabytes, "cpu-µs/op")
			}
			cancel()
			group.Wait()
			report(b, samples)
		})
	}
}

// BenchmarkOneWay sends one-way messages and waits until the last has been handled.
func BenchmarkOneWay(b *testing.B) {
	for _, i := range []struct {
		name  string
		start func(b testing.TB, receive func()) (send func(body []byte) error)
	}{
		{"parley", oneWayParley},
		{"grpc-stream", oneWayGRPC},
	} {
		b.Run("size=16/impl="+i.name, func(b *testing.B) {
			var received atomic.Int64
			done := make(chan struct{}, 1)
			target := int64(b.N)
			send := i.start(b, func() {
				if received.Add(1) == target {
					done <- struct{}{}
				}
			})
			body := make([]byte, 16)
			b.ReportAllocs()
			b.ResetTimer()
			start, cpu := time.Now(), processor.Time(b)
			for range b.N {
				if err := send(body); err != nil {
					b.Fatal(err)
				}
			}
			<-done
			b.ReportMetric(float64(b.N)/time.Since(start).Seconds(), "messages/s")
			b.ReportMetric(float64((processor.Time(b)-cpu).Nanoseconds())/1e3/float64(b.N), "cpu-µs/op")
		})
	}
}

// benchmarkCalls makes calls from a number of goroutines and reports the rate and the
// latencies. It measures runs of a fixed time, because a number of calls that package testing
// chooses can be less than the number of callers.
func benchmarkCalls(b *testing.B, do call, size, callers int) {
	runTime := 250 * time.Millisecond
	if testing.Short() {
		runTime = 0
		callers = min(callers, 2)
	}
	body := bytes.Repeat([]byte{7}, size)
	callFor(b, do, body, callers, runTime/10) // dRPC opens a connection for each caller
	warmUp(b, do, body, 50)
	var samples []time.Duration
	var calls uint64
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	cpu := processor.Time(b)
	for b.Loop() {
		latencies, n := callFor(b, do, body, callers, runTime)
		samples = append(samples, latencies...)
		calls += n
	}
	cpu = processor.Time(b) - cpu
	runtime.ReadMemStats(&after)
	b.ReportMetric(0, "ns/op") // would be the duration of a run
	b.ReportMetric(float64(calls)/b.Elapsed().Seconds(), "calls/s")
	b.ReportMetric(float64(cpu)/1e3/float64(calls), "cpu-µs/op")
	b.ReportMetric(float64((after.Mallocs-before.Mallocs)/calls), "allocs/op")
	b.ReportMetric(float64((after.TotalAlloc-before.TotalAlloc)/calls), "B/op")
	report(b, samples)
}

// callFor lets each caller begin calls until runTime has passed, and waits for their end. It returns
// the latencies of the timed calls, and the number of all calls.
func callFor(b *testing.B, do call, body []byte, callers int, runTime time.Duration) (latencies []time.Duration, calls uint64) {
	ctx, cancel := context.WithTimeout(b.Context(), 10*time.Minute)
	defer cancel()
	var stopped atomic.Bool
	time.AfterFunc(runTime, func() { stopped.Store(true) })
	var total atomic.Uint64
	samples := make([][]time.Duration, callers)
	var group errgroup.Group
	for i := range callers {
		group.Go(func() error {
			n := 0
			for ; n == 0 || !stopped.Load(); n++ {
				timed := (i+n)%timedEvery == 0
				var began time.Time
				if timed {
					began = time.Now()
				}
				response, err := do(ctx, body)
				if err != nil || len(response) != len(body) {
					return fmt.Errorf("got %d bytes and error %v, want %d bytes", len(response), err, len(body))
				}
				if timed {
					samples[i] = append(samples[i], time.Since(began))
				}
			}
			total.Add(uint64(n))
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		b.Fatal(err)
	}
	return slices.Concat(samples...), total.Load()
}

// warmUp makes some calls before the measurement, so that the connection and its buffers
// exist.
func warmUp(b *testing.B, do call, body []byte, calls int) {
	for range calls {
		response, err := do(b.Context(), body)
		if err != nil || !bytes.Equal(response, body) {
			b.Fatalf("got %d bytes and error %v, want an echo of %d bytes", len(response), err, len(body))
		}
	}
	runtime.GC()
}

// report reports the median and the 99th percentile of the latencies.
func report(b *testing.B, samples []time.Duration) {
	if len(samples) == 0 {
		return
	}
	slices.Sort(samples)
	at := func(q float64) float64 {
		return float64(samples[int(q*float64(len(samples)-1))].Nanoseconds()) / 1e3
	}
	b.ReportMetric(at(0.50), "p50-µs")
	b.ReportMetric(at(0.99), "p99-µs")
}
