package raft_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/bench/internal/processor"
)

// The settings of each group in BenchmarkGroups.
const (
	groupHeartbeat       = 100 * time.Millisecond
	groupElection        = time.Second
	groupSegmentSize     = 1 << 20
	groupSnapshotEntries = 10_000
	groupKeepEntries     = 1000
)

// A proposer has the method Propose of a cluster.
type proposer interface {
	Propose(ctx context.Context, command []byte) error
}

// groups proposes each command to one of its elements at random.
type groups []proposer

func (g groups) Propose(ctx context.Context, command []byte) error {
	return g[rand.N(len(g))].Propose(ctx, command)
}

// A groupStarter starts three hosts with their logs in dir, and count groups on them. They end with b.
type groupStarter func(b *testing.B, dir string, count int) groups

// BenchmarkGroups runs several groups on the same three hosts, with logs on disk. For two seconds, 64
// callers propose commands of 200 bytes to the leaders of random groups. Heartbeats come every 100 ms, and
// a group takes a snapshot after 10,000 entries. Parley and dragonboat have a log for each group. The
// column dragonboat-shared has one Pebble log for all groups of a host, with the smallest preset of memory.
// The memory is the live heap and the stacks of one host, before and after the load. It leaves out what
// Pebble allocates outside of the heap.
func BenchmarkGroups(b *testing.B) {
	counts := []int{1, 10, 100}
	runTime := 2 * time.Second
	if testing.Short() {
		counts = []int{2}
		runTime = 10 * time.Millisecond
	}
	for _, count := range counts {
		run := func(name string, start groupStarter) {
			b.Run(fmt.Sprintf("groups=%d/impl=%s", count, name), func(b *testing.B) { measureGroups(b, start, count, runTime) })
		}
		run("parley", startParleyGroups)
		run("dragonboat", dragonboatGroups(logForEachGroup))
		run("dragonboat-shared", dragonboatGroups(sharedLog))
	}
}

func measureGroups(b *testing.B, start groupStarter, count int, runTime time.Duration) {
	const size, callers, hosts = 200, 64, 3
	dir, err := os.MkdirTemp(".", "disk") // os.TempDir may be in memory
	require.NoError(b, err)
	b.Cleanup(func() { os.RemoveAll(dir) })
	base := liveMiB()
	all := start(b, dir, count)
	ctx, cancel := context.WithTimeout(b.Context(), time.Minute)
	defer cancel()
	for _, group := range all {
		require.NoError(b, group.Propose(ctx, []byte("first")))
	}
	idle := liveMiB()
	proposeFor(b, all, runTime/10, size, callers) // warms up
	inTime := 0
	cpu := processor.Time(b)
	for b.Loop() {
		_, applied := proposeFor(b, all, runTime, size, callers)
		inTime += applied
	}
	cpu = processor.Time(b) - cpu
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(inTime)/runTime.Seconds()/float64(b.N), "op/s")
	b.ReportMetric(float64(cpu)/1e3/float64(inTime+b.N*callers), "cpu-µs/op")
	b.ReportMetric((idle-base)/hosts, "MiB-idle")
	b.ReportMetric((liveMiB()-base)/hosts, "MiB-loaded")
}

func liveMiB() float64 {
	runtime.GC()
	runtime.GC() // empties the pools
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return float64(stats.HeapAlloc+stats.StackInuse) / (1 << 20)
}
