package raft_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/wal"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/sim"
)

func TestLastContactGrowsWhileANodeIsSilent(t *testing.T) {
	deploy(t, func(t *testing.T, d *deployment) {
		time.Sleep(5 * time.Second)
		require.Zero(t, d.nodes["a"].Status().LastContact)
		d.Partition(abc[:2], abc[2:])
		time.Sleep(5 * time.Second)
		const exactness = float64(200 * time.Millisecond)
		require.InDelta(t, 0, d.nodes["b"].Status().LastContact, exactness)
		require.InDelta(t, 5*time.Second, d.nodes["c"].Status().LastContact, exactness)
		peers := d.nodes["a"].Status().Peers
		require.InDelta(t, 0, peers[0].LastContact, exactness)
		require.InDelta(t, 5*time.Second, peers[1].LastContact, exactness)
		members := d.health("b").Members
		require.False(t, members[1].Silent)
		require.True(t, members[2].Silent)
		require.InDelta(t, 5*time.Second, members[2].LastContact, exactness)

		d.crash("b")
		time.Sleep(3 * time.Second)
		require.InDelta(t, 3*time.Second-raft.DefaultElection, d.nodes["a"].Status().LastContact, exactness, "since it was the leader")
	})
}

func TestHealthShowsReleasesAndClocks(t *testing.T) {
	deploy(t, func(t *testing.T, d *deployment) {
		d.SetClock("c", -time.Hour)
		for asked, want := range map[string][]time.Duration{"a": {0, 0, -time.Hour}, "c": {time.Hour, time.Hour, 0}} {
			for i, m := range d.health(asked).Members {
				require.NotEmpty(t, m.Release)
				require.InDelta(t, want[i], m.ClockOffset, float64(40*time.Millisecond))
				require.LessOrEqual(t, m.ClockOffset.Abs(), want[i].Abs(), "the round trip is no difference of clocks")
				require.Zero(t, m.TotalSpace)
			}
		}
		_, _, err := d.nodes["a"].DiskSpace()
		require.ErrorIs(t, err, errors.ErrUnsupported)
	})
}

func TestHealthShowsDiskSpace(t *testing.T) {
	sim.Run(t, noFaults, func(w *sim.World) {
		t, node := w.T(), w.Join("a")
		log := must(wal.Open("/data", wal.Config{Machine: node}))
		defer log.Close()
		n := must(raft.Start(raft.Config{Transport: node, Storage: log, StateMachine: &recorder{}, Voters: abc[:1], Version: 7}))
		defer n.Close()
		require.NoError(t, n.Ready(t.Context()))
		m := must(n.Health(t.Context())).Members[0]
		require.EqualValues(t, 7, m.Version)
		require.NotZero(t, m.FreeSpace)

		w.SetDisk("a", sim.DiskFaults{Full: true})
		free, total, err := n.DiskSpace()
		require.NoError(t, err)
		require.Zero(t, free)
		require.Equal(t, m.TotalSpace, total)
	})
}

// A slowSpaceStorage tells its free space only after release is closed.
type slowSpaceStorage struct {
	*raft.MemoryStorage
	release chan struct{}
	calls   atomic.Int64
}

func (s *slowSpaceStorage) DiskSpace() (free, total uint64, err error) {
	s.calls.Add(1)
	<-s.release
	return 1, 2, nil
}

func TestHealthDoesNotWaitForDiskSpaceThatHangs(t *testing.T) {
	sim.Run(t, noFaults, func(w *sim.World) {
		t := w.T()
		disk := &slowSpaceStorage{MemoryStorage: raft.NewMemoryStorage(), release: make(chan struct{})}
		n := must(raft.Start(raft.Config{Transport: w.Join("a"), Storage: disk, StateMachine: &recorder{}, Voters: abc[:1]}))
		defer n.Close()
		require.NoError(t, n.Ready(t.Context()))
		time.AfterFunc(time.Minute, func() { close(disk.release) })
		began := w.Elapsed()
		for range 3 {
			m := must(n.Health(t.Context())).Members[0]
			require.Empty(t, m.Problem)
			require.Zero(t, m.TotalSpace)
		}
		_, _, err := n.DiskSpace()
		require.ErrorContains(t, err, "has not told its free space within 100ms")
		require.Equal(t, raft.DefaultHeartbeat, w.Elapsed()-began)
		require.EqualValues(t, 1, disk.calls.Load())

		time.Sleep(time.Minute)
		require.EqualValues(t, 2, must(n.Health(t.Context())).Members[0].TotalSpace)
		require.NoError(t, n.Close())
		_, _, err = n.DiskSpace()
		require.ErrorIs(t, err, raft.ErrClosed)
	})
}

func TestCanStopDoesNotCountOnAFullDisk(t *testing.T) {
	sim.Run(t, noFaults, func(w *sim.World) {
		t, nodes := w.T(), map[string]*raft.Node{}
		for _, name := range abc {
			machine := w.Join(name)
			log := must(wal.Open("/data", wal.Config{Machine: machine}))
			defer log.Close()
			nodes[name] = must(raft.Start(raft.Config{Transport: machine, Storage: log, StateMachine: &recorder{}, Voters: abc}))
			defer nodes[name].Close()
		}
		time.Sleep(10 * time.Second)
		w.SetDisk("c", sim.DiskFaults{Full: true})
		health := must(nodes["a"].Health(t.Context()))
		require.ErrorContains(t, health.CanStop("a"), `"c": the disk of the node has no space left`)
		require.NoError(t, health.CanStop("c"))

		w.SetDisk("c", sim.DiskFaults{})
		require.NoError(t, must(nodes["a"].Health(t.Context())).CanStop("a"))
	})
}

// A transportWithoutAddresses answers calls, but cannot send messages of its own.
type transportWithoutAddresses struct{ transport.Transport }

func (transportWithoutAddresses) Send(string, string, []byte) error { return transport.ErrUnreachable }

func TestAddVoterSaysThatTheNodeCannotReachTheLeader(t *testing.T) {
	sim.Run(t, noFaults, func(w *sim.World) {
		a := must(raft.Start(raft.Config{Transport: w.Join("a"), Storage: raft.NewMemoryStorage(), StateMachine: &recorder{}, Voters: abc[:1]}))
		defer a.Close()
		b := must(raft.Start(raft.Config{Transport: transportWithoutAddresses{w.Join("b")}, Storage: raft.NewMemoryStorage(), StateMachine: &recorder{}}))
		defer b.Close()
		ctx, cancel := context.WithTimeout(w.T().Context(), 10*time.Second)
		defer cancel()
		require.ErrorContains(w.T(), a.AddVoter(ctx, "b"), `the leader gets no replies from the node; the node must be able to reach "a"`)
	})
}
