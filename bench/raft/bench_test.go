// Package raft_test compares package raft with other implementations of Raft: three nodes
// in one process. A command counts when the leader has applied it.
//
// The nodes of Parley exchange bytes through transport/mem. The column etcd also encodes and
// decodes each message, as a real transport must. In etcd-unencoded, the nodes pass structs
// through channels, and share one copy of each command. hashicorp does not encode its messages
// either, but it counts for the lead.
//
// etcd/raft is only the protocol, so the event loop and the transport of its columns are our own code.
// hashicorp and dragonboat use their own transports in memory.
//
// On disk, all of them wait for fdatasync. All have the same timeouts. Unless a table says otherwise,
// heartbeats come every 50 ms, and elections after 150 to 300 ms. hashicorp cannot set its heartbeats, and
// sends five to ten in an election timeout. Pre-vote and check-quorum are on. The state machine computes a
// counter and a checksum. The column hashicorp-tuned has batches of up to 1,024 entries and no telemetry.
package raft_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/parley-go/parley/bench/internal/processor"
)

// A cluster is a group of three nodes in this process.
type cluster interface {
	// Propose proposes a command on the leader, and waits until the leader has applied
	// it. It looks for the leader, and tries again until ctx ends.
	Propose(ctx context.Context, command []byte) error
	// KillLeader disconnects the leader without a transfer of the leadership. It returns
	// at once.
	KillLeader()
	Close()
}

// settings are the same for all implementations.
type settings struct {
	dir       string        // for the logs; empty for logs in memory
	heartbeat time.Duration // interval
	election  time.Duration // the shortest timeout; the longest is twice that
	tick      time.Duration // for implementations with a tick

	// Only groups on disk take snapshots.
	snapshotEvery int // entries
	keepEntries   int // before a snapshot
}

var (
	errNotLeader = errors.New("not leader")
	errStopped   = errors.New("stopped")
)

type impl struct {
	name  string
	start func(settings) (cluster, error)
}

var impls = []impl{
	{"parley", startParley},
	{"etcd", startEtcd},
	{"etcd-unencoded/without=encoding", startEtcdUnencoded},
	{"hashicorp", startHashicorp},
	{"hashicorp-tuned", startHashicorpTuned},
	{"dragonboat", startDragonboat},
}

// machine is the state machine of all implementations.
type machine struct{ n, sum atomic.Uint64 }

func (m *machine) apply(command []byte) uint64 {
	if len(command) > 0 {
		m.sum.Add(uint64(command[0]) + uint64(command[len(command)-1]))
	}
	return m.n.Add(1)
}

// BenchmarkPropose has callers on the leader, each of which waits for its command before it
// proposes the next. The size is that of a command, in bytes. A run lasts half a second.
//
// This table shows the cost of the protocol alone: the logs are in memory, each run has a new group, and
// snapshots are switched off for all.
//
// The column parley uses Node.Propose. In parley-session, all callers share one Session, as those of
// Server.Propose do. A session applies each command exactly once, and limits the commands in flight.
func BenchmarkPropose(b *testing.B) {
	for _, size := range []int{16, 1 << 10} {
		for _, callers := range []int{1, 64, 1024} {
			columns := impls
			if callers > 1 {
				columns = slices.Insert(slices.Clone(impls), 1, impl{"parley-session", startParleySession})
			}
			for _, i := range columns {
				b.Run(fmt.Sprintf("store=memory/size=%d/callers=%d/impl=%s", size, callers, i.name), func(b *testing.B) {
					propose(b, i, size, callers)
				})
			}
		}
	}
}

// propose measures runs of a fixed time. A number of commands that package testing chooses can be so
// small that one pause decides the result. The processor time is that of the whole process.
func propose(b *testing.B, i impl, size, callers int) {
	runTime := 500 * time.Millisecond
	if testing.Short() {
		runTime = 10 * time.Millisecond
	}
	c := start(b, i, timing)
	proposeFor(b, c, runTime/10, size, callers) // warms up
	runtime.GC()
	var latencies []time.Duration
	var before, after runtime.MemStats
	inTime := 0
	runtime.ReadMemStats(&before)
	cpu := processor.Time(b)
	for b.Loop() {
		samples, applied := proposeFor(b, c, runTime, size, callers)
		latencies = append(latencies, samples...)
		inTime += applied
	}
	cpu = processor.Time(b) - cpu
	runtime.ReadMemStats(&after)
	b.ReportMetric(float64(inTime)/runTime.Seconds()/float64(b.N), "op/s")
	reportCosts(b, len(latencies), latencies, cpu, &before, &after)
}

// reportCosts reports the latency, the processor time and the allocations of a command.
func reportCosts(b *testing.B, commands int, latencies []time.Duration, cpu time.Duration, before, after *runtime.MemStats) {
	slices.Sort(latencies)
	b.ReportMetric(0, "ns/op") // op/s is easier to read
	b.ReportMetric(float64(latencies[len(latencies)/2])/1e3, "p50-µs")
	b.ReportMetric(float64(latencies[len(latencies)*99/100])/1e3, "p99-µs")
	b.ReportMetric(float64(cpu)/1e3/float64(commands), "cpu-µs/op")
	b.ReportMetric(float64((after.Mallocs-before.Mallocs)/uint64(commands)), "allocs/op")
	b.ReportMetric(float64((after.TotalAlloc-before.TotalAlloc)/uint64(commands)), "B/op")
}

// proposeFor runs the callers for a time. It returns the latencies of all commands, and how many
// commands were applied within that time.
func proposeFor(b *testing.B, c proposer, runTime time.Duration, size, callers int) (latencies []time.Duration, applied int) {
	ctx, cancel := context.WithTimeout(b.Context(), 5*time.Minute)
	defer cancel()
	end := time.Now().Add(runTime)
	samples := make([][]time.Duration, callers)
	var group errgroup.Group
	for k := range callers {
		group.Go(func() error {
			command := make([]byte, size)
			for {
				began := time.Now()
				if err := c.Propose(ctx, command); err != nil {
					return err
				}
				now := time.Now()
				samples[k] = append(samples[k], now.Sub(began))
				if now.After(end) {
					return nil
				}
			}
		})
	}
	if err := group.Wait(); err != nil {
		b.Fatal(err)
	}
	latencies = slices.Concat(samples...)
	return latencies, len(latencies) - callers // the last command of each caller ends too late
}

// BenchmarkFailover measures the time from the end of a leader to the next command that
// is applied. A run is the mean of two failovers.
func BenchmarkFailover(b *testing.B) {
	for _, i := range impls {
		if strings.HasPrefix(i.name, "etcd-unencoded") {
			continue // it has the timers of etcd
		}
		b.Run("store=memory/impl="+i.name, func(b *testing.B) {
			atLeast := 2
			if testing.Short() {
				atLeast = 1
			}
			var total time.Duration
			n := 0
			for b.Loop() {
				for range atLeast {
					total += failover(b, i)
					n++
				}
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(float64(total)/1e6/float64(n), "ms")
		})
	}
}

func failover(b *testing.B, i impl) time.Duration {
	c, err := i.start(timing)
	if err != nil {
		b.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for range 100 {
		if err := c.Propose(ctx, []byte("0123456789abcdef")); err != nil {
			b.Fatal(err)
		}
	}
	if !testing.Short() {
		time.Sleep(rand.N(timing.heartbeat)) // so that the time since the last heartbeat varies
	}
	began := time.Now()
	c.KillLeader()
	if err := c.Propose(ctx, []byte("after")); err != nil {
		b.Fatal(err)
	}
	return time.Since(began)
}

var timing = settings{heartbeat: 50 * time.Millisecond, election: 150 * time.Millisecond, tick: 10 * time.Millisecond}

// start starts a cluster for a benchmark, and waits until it has applied a command.
func start(b *testing.B, i impl, s settings) cluster {
	c, err := i.start(s)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(c.Close)
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	if err := c.Propose(ctx, []byte("first")); err != nil {
		b.Fatal("no leader: ", err)
	}
	return c
}

// dirOnDisk returns a directory that is removed after the benchmark. os.TempDir may be in memory.
func dirOnDisk(b *testing.B) string {
	dir, err := os.MkdirTemp(".", "disk")
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// folder returns the directory for the log of a node.
func folder(s settings, id int) string { return fmt.Sprintf("%s/n%d", s.dir, id) }
