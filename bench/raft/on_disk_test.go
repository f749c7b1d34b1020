package raft_test

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/parley-go/parley/bench/internal/processor"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/core"
)

// snapshotsTaken counts the snapshots of all state machines in this process.
var snapshotsTaken atomic.Int64

// BenchmarkProposeOnDisk is like Propose, but measures a group in use, with its logs on disk. All libraries
// take snapshots as often as Parley does for a large state: after 100,000 commands of 16 bytes, or about 62,600 of
// 1 KiB. They then compact the log, and keep 10,000 entries. The snapshots are empty. Elections begin after one
// to two seconds, so that a pause of the disk causes none.
//
// Each cell runs in a process of its own. Its group first gets commands until it is past its third snapshot.
// With many callers, a run then lasts for four more snapshots. With one caller, it lasts for 1,000 commands
// between two snapshots.
//
// etcd/raft has no storage, so its write-ahead log and its snapshot files are our own code. That log makes one
// write and one sync for each batch. It allocates files of 64 MiB in the event loop, reuses none, and deletes
// old ones in the background. hashicorp uses raft-wal, and checks every 10 to 20 ms whether a snapshot is due.
// dragonboat uses its log tan. Parley uses raft/wal with its defaults, which reuses most files if the disk has
// 8 GiB free. Commands of 16 bytes fill hardly a file, so only the rows of 1 KiB show what freeing files costs.
func BenchmarkProposeOnDisk(b *testing.B) {
	sizes, callerCounts := []int{16, 1 << 10}, []int{1, 64, 1024}
	if testing.Short() {
		sizes, callerCounts = []int{1 << 10}, []int{64}
	}
	for _, size := range sizes {
		for _, callers := range callerCounts {
			for _, i := range impls {
				runInOwnProcess(b, fmt.Sprintf("size=%d/callers=%d/impl=%s", size, callers, i.name), func(b *testing.B) {
					proposeOnDisk(b, i, size, callers)
				})
			}
		}
	}
}

func proposeOnDisk(b *testing.B, i impl, size, callers int) {
	const nodes, ageingCallers = 3, 1024
	s := onDisk(b, size)
	c := start(b, i, s)
	ageing, count := commandsOfRun(s, callers)
	proposeMany(b, c, size, ageingCallers, make([]time.Duration, ageing))
	latencies := make([]time.Duration, count)
	proposeMany(b, c, size, callers, latencies[:count/100]) // warms up

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	snapshotsTaken.Store(0)
	cpu := processor.Time(b)
	for b.Loop() {
		proposeMany(b, c, size, callers, latencies)
	}
	cpu = processor.Time(b) - cpu
	runtime.ReadMemStats(&after)

	snapshots := float64(snapshotsTaken.Load()) / nodes / float64(b.N)
	if callers > 1 && !testing.Short() {
		require.InDelta(b, count/s.snapshotEvery, snapshots, 1, "snapshots of each node")
	}
	b.ReportMetric(snapshots, "snapshots")
	b.ReportMetric(float64(count*b.N)/b.Elapsed().Seconds(), "op/s")
	reportCosts(b, count*b.N, latencies, cpu, &before, &after)
}

// commandsOfRun returns how many commands a group gets before a run, and how many during it.
func commandsOfRun(s settings, callers int) (ageing, measured int) {
	switch {
	case os.Getenv("BENCH_SLOW_DISK") != "":
		return 5000, 15_000 // seven snapshots would take minutes there
	case callers == 1:
		return s.snapshotEvery * 13 / 4, 1000
	}
	return s.snapshotEvery * 13 / 4, s.snapshotEvery * 4
}

// onDisk returns the settings of a group with snapshots, for commands of this size.
func onDisk(b *testing.B, size int) settings {
	s := timing
	s.dir = dirOnDisk(b)
	if testing.Short() {
		s.snapshotEvery, s.keepEntries = 1000, 100
		return s
	}
	s.election = time.Second
	s.snapshotEvery = min(raft.DefaultSnapshotEntries, raft.DefaultSnapshotBytes/(size+core.EntryOverhead))
	s.keepEntries = raft.DefaultKeepEntries
	return s
}

// proposeMany proposes a command for each element of latencies, and sets that element.
func proposeMany(b *testing.B, c proposer, size, callers int, latencies []time.Duration) {
	ctx, cancel := context.WithTimeout(b.Context(), 5*time.Minute)
	defer cancel()
	var begun atomic.Int64
	var group errgroup.Group
	for range callers {
		group.Go(func() error {
			command := make([]byte, size)
			for n := begun.Add(1); n <= int64(len(latencies)); n = begun.Add(1) {
				began := time.Now()
				if err := c.Propose(ctx, command); err != nil {
					return err
				}
				latencies[n-1] = time.Since(began)
			}
			return nil
		})
	}
	require.NoError(b, group.Wait())
}
