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
// goroutines.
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

// BenchmarkSmallBesideBulk times small calls while the same client makes large ones.
func BenchmarkSmallBesideBulk(b *testing.B) {
	const bulkCallers, bulkSize = 2, 1 << 20
	for _, i := range impls {
		b.Run("size=16/bulk=1MiB/impl="+i.name, func(b *testing.B) {
			do := i.start(b, false)
			body := bytes.Repeat([]byte{7}, 16)
			bulk := bytes.Repeat([]byte{8}, bulkSize)
			warmUp(b, do, bulk)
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
			start := time.Now()
			for b.Loop() {
				began := time.Now()
				if _, err := do(ctx, body); err != nil {
					b.Fatal(err)
				}
				samples = append(samples, time.Since(began))
			}
			b.ReportMetric(float64(received.Load())/1e6/time.Since(start).Seconds(), "bulk-MB/s")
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

// benchmarkCalls makes b.N calls from a number of goroutines and reports the rate and the
// latencies.
func benchmarkCalls(b *testing.B, do call, size, callers int) {
	body := bytes.Repeat([]byte{7}, size)
	warmUp(b, do, body)
	var left atomic.Int64
	left.Store(int64(b.N))
	samples := make([][]time.Duration, callers)
	var group sync.WaitGroup
	var failure sync.Once
	ctx, cancel := context.WithTimeout(b.Context(), 10*time.Minute)
	defer cancel()
	b.ReportAllocs()
	b.ResetTimer()
	start, cpu := time.Now(), processor.Time(b)
	for i := range callers {
		group.Go(func() {
			for n := i; left.Add(-1) >= 0; n++ {
				timed := n%timedEvery == 0
				var began time.Time
				if timed {
					began = time.Now()
				}
				response, err := do(ctx, body)
				if err != nil || len(response) != size {
					failure.Do(func() { b.Errorf("got %d bytes and error %v, want %d bytes", len(response), err, size) })
					return
				}
				if timed {
					samples[i] = append(samples[i], time.Since(began))
				}
			}
		})
	}
	group.Wait()
	elapsed := time.Since(start)
	b.StopTimer()
	b.ReportMetric(float64((processor.Time(b)-cpu).Nanoseconds())/1e3/float64(b.N), "cpu-µs/op")
	b.ReportMetric(float64(b.N)/elapsed.Seconds(), "calls/s")
	report(b, slices.Concat(samples...))
}

// warmUp makes some calls before the measurement, so that the connection and its buffers
// exist.
func warmUp(b *testing.B, do call, body []byte) {
	for range 100 {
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
