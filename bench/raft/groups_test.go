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

const (
	groupHosts       = 3
	groupCommandSize = 200
	groupRunTime     = 2 * time.Second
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
// Each cell runs in a process of its own.
//
// This table measures a start: with 10 or 100 groups, a run ends before the first snapshot. The memory is
// the live heap and the stacks of one host while the logs are still empty. It leaves out what Pebble
// allocates outside of the heap.
func BenchmarkGroups(b *testing.B) {
	counts := []int{1, 10, 100}
	runTime := groupRunTime
	if testing.Short() {
		counts = []int{2}
		runTime = 10 * time.Millisecond
	}
	compareGroups(b, counts, func(b *testing.B, all groups, hostMiB func() float64) {
		empty := hostMiB()
		all.measureRate(b, runTime)
		b.ReportMetric(empty, "MiB-empty")
	})
}

// BenchmarkAgedGroups is like Groups, but each group first gets 10,000 to 20,000 commands. So the groups are
// spread evenly between their first two snapshots. Parley keeps the log since the last snapshot in memory,
// while dragonboat reads old entries from the disk. The memory again leaves out what Pebble allocates outside
// of the heap. The benchmark runs only on request:
//
//	BENCH_AGED_GROUPS=1 go -C bench run . -o README.md -count 1 -bench AgedGroups raft
func BenchmarkAgedGroups(b *testing.B) {
	if os.Getenv("BENCH_AGED_GROUPS") == "" {
		b.Skip("BENCH_AGED_GROUPS is not set")
	}
	compareGroups(b, []int{10, 100}, func(b *testing.B, all groups, hostMiB func() float64) {
		const callers = 250
		step := groupSnapshotEntries / len(all)
		for i, group := range all {
			proposeMany(b, group, groupCommandSize, callers, make([]time.Duration, groupSnapshotEntries+i*step+step/2))
		}
		aged := hostMiB()
		all.measureRate(b, groupRunTime)
		b.ReportMetric(aged, "MiB-aged")
	})
}

// compareGroups calls measure with new groups for each count and implementation.
func compareGroups(b *testing.B, counts []int, measure func(b *testing.B, all groups, hostMiB func() float64)) {
	for _, count := range counts {
		run := func(name string, start groupStarter) {
			runInOwnProcess(b, fmt.Sprintf("groups=%d/impl=%s", count, name), func(b *testing.B) {
				base := liveMiB()
				all := startGroups(b, start, count)
				measure(b, all, func() float64 { return (liveMiB() - base) / groupHosts })
			})
		}
		run("parley", startParleyGroups)
		run("dragonboat", dragonboatGroups(logForEachGroup))
		run("dragonboat-shared", dragonboatGroups(sharedLog))
	}
}

// startGroups returns when each group has applied a command.
func startGroups(b *testing.B, start groupStarter, count int) groups {
	all := start(b, dirOnDisk(b), count)
	ctx, cancel := context.WithTimeout(b.Context(), time.Minute)
	defer cancel()
	for _, group := range all {
		require.NoError(b, group.Propose(ctx, []byte("first")))
	}
	return all
}

func (g groups) measureRate(b *testing.B, runTime time.Duration) {
	const callers = 64
	proposeFor(b, g, runTime/10, groupCommandSize, callers) // warms up
	inTime := 0
	cpu := processor.Time(b)
	for b.Loop() {
		_, applied := proposeFor(b, g, runTime, groupCommandSize, callers)
		inTime += applied
	}
	cpu = processor.Time(b) - cpu
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(inTime)/runTime.Seconds()/float64(b.N), "op/s")
	b.ReportMetric(float64(cpu)/1e3/float64(inTime+b.N*callers), "cpu-µs/op")
}

func liveMiB() float64 {
	runtime.GC()
	runtime.GC() // empties the pools
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return float64(stats.HeapAlloc+stats.StackInuse) / (1 << 20)
}
