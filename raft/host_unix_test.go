//go:build unix

package raft_test

import (
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/mem"
)

// BenchmarkIdleGroups measures the processor time and the memory of 1,000 idle groups of
// three nodes, all in this process. One operation is a second of real time.
func BenchmarkIdleGroups(b *testing.B) {
	network := mem.NewNetwork()
	var transports []transport.Transport
	for _, name := range abc {
		t, err := network.Join(name)
		require.NoError(b, err)
		defer t.Close()
		transports = append(transports, t)
	}
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	hosts, nodes := startHosts(b, transports, 1000, raft.Config{})
	for g := range nodes {
		require.NoError(b, nodes[g][0].Ready(b.Context()))
	}
	runtime.GC()
	runtime.ReadMemStats(&after)
	goroutines := runtime.NumGoroutine()
	began := processTime()
	seconds := 0
	for b.Loop() {
		<-time.After(time.Second)
		seconds++
	}
	b.ReportMetric((processTime()-began).Seconds()/float64(seconds)*100, "%core")
	b.ReportMetric(float64(after.HeapAlloc-before.HeapAlloc)/3000, "heap-B/node")
	b.ReportMetric(float64(goroutines), "goroutines")
	for _, host := range hosts {
		require.NoError(b, host.Close())
	}
}

func processTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
