package memory

import (
	"cmp"
	"io"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/wal"
	"github.com/parley-go/parley/server"
	"github.com/parley-go/parley/transport/mem"
)

// The tests of this file log the figures under Sizing in results/memory.md:
//
//	go -C bench test ./memory -v -run Sizing

// A heapMachine measures the live heap at the end of each snapshot, when the log is longest.
type heapMachine struct {
	parleyMachine
	writeTime time.Duration // of a snapshot
	base      int64
	latest    atomic.Int64
}

func (m *heapMachine) Snapshot() (func(io.Writer) error, error) {
	return func(io.Writer) error {
		time.Sleep(m.writeTime)
		m.latest.Store(liveBytes())
		return nil
	}, nil
}

func (m *heapMachine) grownMiB() float64 { return float64(m.latest.Load()-m.base) / (1 << 20) }

func liveBytes() int64 {
	runtime.GC()
	runtime.GC() // empties the pools
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// A durableMachine has the limits of a raft.DurableStateMachine, but saves nothing.
type durableMachine struct{ *heapMachine }

var _ raft.DurableStateMachine = durableMachine{}

func (durableMachine) Applied() (uint64, error)      { return 0, nil }
func (durableMachine) Result(uint64) ([]byte, error) { return nil, raft.ErrResultDropped }
func (durableMachine) Checkpoint(uint64) error       { return nil }

// proposeTogether proposes commands of 1 KiB, and waits for them.
func proposeTogether(t *testing.T, node *raft.Node, commands int) {
	var callers errgroup.Group
	for range commands {
		callers.Go(func() error {
			_, err := node.Propose(t.Context(), make([]byte, 1<<10))
			return err
		})
	}
	require.NoError(t, callers.Wait())
}

// The test sends commands of 1 KiB to a group with one voter and no state, and measures at its second snapshot.
func TestSizingOfAnAddedGroup(t *testing.T) {
	for _, row := range []struct {
		name          string
		durable       bool
		snapshotBytes int64
		plannedMiB    float64
	}{
		{"plain", false, 0, 16},
		{"durable", true, 0, 72},
		{"durable with 8 MiB", true, 8 << 20, 16},
	} {
		t.Run(row.name, func(t *testing.T) {
			s, err := server.Start(server.Config{
				Cluster: "memory", Name: "a", Listen: "127.0.0.1:0", Voters: []string{"a"},
				Dir: t.TempDir(), Plaintext: true, Raft: raft.Config{StateMachine: parleyMachine{}},
			})
			require.NoError(t, err)
			defer s.Close()
			machine := &heapMachine{base: liveBytes()}
			config := raft.Config{Group: "shard", Voters: []string{"a"}, StateMachine: machine, SnapshotBytes: row.snapshotBytes}
			if row.durable {
				config.StateMachine = durableMachine{machine}
			}
			node, err := s.StartGroup(config)
			require.NoError(t, err)
			for node.Stats().Snapshots < 2 {
				proposeTogether(t, node, maxClients)
			}
			t.Logf("%.0f MiB", machine.grownMiB())
			require.Less(t, machine.grownMiB(), row.plannedMiB)
		})
	}
}

// The test runs one node in virtual time, and measures between its second and third snapshot. A snapshot
// takes 5 s and counts as 1 GiB, but writes nothing. The share of absences that need a snapshot is the share
// of the time in which the log holds less than the last 10 s.
//
// The limits are a tenth above the published figures.
func TestSizingOfALargeState(t *testing.T) {
	run := func(name string, plannedMiB float64, config raft.Config) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { require.Less(t, measureLargeState(t, config), plannedMiB) })
		})
	}
	run("defaults", 110, raft.Config{})
	run("KeepEntries", 155, raft.Config{KeepEntries: 50_000})
	run("all three", 365, raft.Config{KeepEntries: 50_000, SnapshotBytes: 256 << 20, SnapshotEntries: 1_000_000})
}

// measureLargeState watches a leader between its second and third snapshot, at 5,000 commands a second. At
// each step, it checks whether the log still has what a follower would need after an absence.
func measureLargeState(t *testing.T, config raft.Config) (heapMiB float64) {
	const (
		stateBytes      = 1 << 30
		step            = 100 * time.Millisecond
		commandsPerStep = 500
		missedCommands  = commandsPerStep * uint64(10*time.Second/step)
	)
	machine := &heapMachine{writeTime: 5 * time.Second, base: liveBytes()}
	config.StateMachine = machine
	config.SnapshotBytes = cmp.Or(config.SnapshotBytes, raft.DefaultSnapshotBytes) // as if the snapshot had stateBytes
	node := startAlone(t, config)
	var steps, tooShort int
	for node.Stats().Snapshots < 3 {
		proposeTogether(t, node, commandsPerStep)
		time.Sleep(step)
		synctest.Wait()
		if node.Stats().Snapshots != 2 {
			continue
		}
		steps++
		if status := node.Status(); status.Last-status.First+1 < missedCommands {
			tooShort++
		}
	}
	commands := steps * commandsPerStep
	t.Logf("a snapshot every %d commands, or %d bytes for each; %.0f MiB; %d%% of the absences need a snapshot",
		commands, stateBytes/commands, machine.grownMiB(), 100*tooShort/steps)
	return machine.grownMiB()
}

// startAlone starts a group with one voter and a log on disk.
func startAlone(t *testing.T, config raft.Config) *raft.Node {
	transport, err := mem.NewNetwork().Join("a")
	require.NoError(t, err)
	t.Cleanup(func() { transport.Close() })
	log, err := wal.Open(t.TempDir(), wal.Config{})
	require.NoError(t, err)
	t.Cleanup(func() { log.Close() })
	config.Transport = transport
	config.Storage = log
	config.Voters = []string{"a"}
	node, err := raft.Start(config)
	require.NoError(t, err)
	t.Cleanup(func() { node.Close() })
	return node
}
