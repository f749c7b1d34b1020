//go:build unix

package recovery

import (
	"runtime"
	"runtime/metrics"
	"syscall"
	"testing"
	"time"
)

// A cost is work of the whole process. Its counts do not depend on how busy the machine is.
type cost struct {
	wakeUps     float64 // a fixed share of them, because the runtime takes samples
	allocations float64
	seconds     float64 // of processor time
}

// costSoFar returns the work since the start of the process.
func costSoFar() cost {
	latencies := []metrics.Sample{{Name: "/sched/latencies:seconds"}}
	metrics.Read(latencies)
	var wakeUps uint64
	for _, count := range latencies[0].Value.Float64Histogram().Counts {
		wakeUps += count
	}
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	return cost{float64(wakeUps), float64(memory.Mallocs), processorTime().Seconds()}
}

// perCall returns the share of one call in the work between before and c.
func (c cost) perCall(before cost, calls int) cost {
	n := float64(calls)
	return cost{(c.wakeUps - before.wakeUps) / n, (c.allocations - before.allocations) / n, (c.seconds - before.seconds) / n}
}

// processorTime returns that of the whole process. It also advances while virtual time stands still.
func processorTime() time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		panic(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// useOneThread keeps idle threads from spinning, which would count as work.
func useOneThread(t *testing.T) {
	threads := runtime.GOMAXPROCS(1)
	t.Cleanup(func() { runtime.GOMAXPROCS(threads) })
}
