package raft_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

func TestFartherFollowerCatchesUpDuringReads(t *testing.T) {
	runLoaded(t, noFaults, func(t *testing.T, g *loadedGroup) {
		g.startGroup()
		leader, far := g.leader(), g.follower()
		g.Link(leader, far).Set(sim.Faults{Delay: sim.Constant(30 * time.Millisecond)})
		g.crash(far)
		for range 300 { // more than may be in flight
			g.requireWrites(time.Second)
		}
		g.repeat(5*time.Millisecond, 0, g.client.Query)
		require.NoError(t, g.start(far).node.Ready(g.within(time.Second)))
	})
}

// The follower has saved the last entry, but not its commit. Its round trip is longer than a heartbeat.
func TestFarFollowerLearnsTheLastCommitAfterARestart(t *testing.T) {
	runLoaded(t, noFaults, func(t *testing.T, g *loadedGroup) {
		g.startGroup()
		leader, far := g.leader(), g.follower()
		link := sim.Faults{Delay: sim.Constant(100 * time.Millisecond)}
		g.Link(leader, far).Set(link)
		g.Link(far, leader).Set(link)
		time.Sleep(3 * time.Second)
		last := g.nodes[far].node.Status().Last
		_, err := g.nodes[leader].node.Propose(g.within(time.Second), nil)
		require.NoError(t, err)
		for g.nodes[far].node.Status().Last == last {
			time.Sleep(time.Millisecond)
		}
		time.Sleep(time.Millisecond)
		g.crash(far)
		time.Sleep(5 * time.Second)

		n := g.start(far).node
		require.LessOrEqual(t, n.Status().Commit, last)
		require.NoError(t, n.Barrier(g.within(5*time.Second)))
	})
}

func TestSlowRestoreNeedsOneSnapshot(t *testing.T) {
	runLoaded(t, tenMillisecondRTT, func(t *testing.T, g *loadedGroup) {
		g.config.SnapshotEntries, g.config.KeepEntries = 10, 1
		g.configure = func(_ string, s *slowNode) { s.restore.takes = 25 * time.Second }
		g.startGroup()
		leader, slow := g.nodes[g.leader()].node, g.follower()
		g.crash(slow)
		g.repeat(100*time.Millisecond, 1, g.client.Propose)
		time.Sleep(3 * time.Second)
		n := g.start(slow).node
		require.ErrorContains(t, n.Ready(g.within(10*time.Second)), "a snapshot has waited")
		require.NoError(t, n.Ready(g.within(20*time.Second)))
		time.Sleep(time.Second)
		require.EqualValues(t, 1, n.Stats().Fetched)
		require.Less(t, leader.Status().Last-leader.Status().First, uint64(20), "the leader has released the log")
	})
}

// The next leader lacks the log after the first snapshot, so the node needs a second one.
func TestReadyWaitsForASecondSnapshot(t *testing.T) {
	runLoaded(t, tenMillisecondRTT, func(t *testing.T, g *loadedGroup) {
		g.config.SnapshotEntries, g.config.KeepEntries = 10, 1
		g.configure = func(_ string, s *slowNode) { s.restore.takes = 10 * time.Second }
		g.startGroup()
		leader, slow := g.nodes[g.leader()].node, g.follower()
		g.crash(slow)
		for range 5 {
			g.requireWrites(time.Second)
		}
		require.NoError(t, leader.Snapshot(g.ctx))
		n := g.start(slow).node
		g.callers.Go(func() {
			time.Sleep(time.Second)
			g.repeat(100*time.Millisecond, 1, g.client.Propose)
			time.Sleep(5 * time.Second)
			_ = leader.TransferLeadership(g.ctx, "") // Fetched shows it
		})
		require.NoError(t, n.Ready(g.within(time.Minute)))
		require.True(t, g.keepsUp(slow))
		require.EqualValues(t, 2, n.Stats().Fetched)
	})
}

func TestLogForAHangingFollowerIsLimited(t *testing.T) {
	runLoaded(t, noFaults, func(t *testing.T, g *loadedGroup) {
		g.config = raft.Config{Voters: abc[:1], Learners: abc[1:2], SnapshotBytes: 4 << 20, DisableKeepEntries: true}
		g.startGroup()
		a := g.nodes["a"].node
		g.crash("b")
		g.requireWrites(time.Second)
		require.NoError(t, a.Snapshot(g.ctx))
		time.Sleep(time.Second) // the last entries are lost
		g.start("b").restore.hangs.Store(true)
		time.Sleep(time.Second)
		first, command := a.Status().First, make([]byte, 1<<20)
		for written := 0; a.Status().First == first; written += len(command) {
			require.Less(t, written, raft.DefaultSnapshotBytes+8<<20)
			_, err := a.Propose(g.ctx, command)
			require.NoError(t, err)
			g.Wait()
		}
		require.GreaterOrEqual(t, a.Status().First-first, uint64(63))
	})
}

// startGroups starts a host with a number of groups.
func startGroups(w *sim.World, name string, groups, size int, config raft.Config) *raft.Host {
	host, err := raft.NewHost(raft.HostConfig{Transport: w.Join(name)})
	require.NoError(w.T(), err)
	for i := range groups {
		config.Group, config.Storage, config.StateMachine = fmt.Sprint(i), raft.NewMemoryStorage(), &slowNode{size: size}
		_, err := host.Start(config)
		require.NoError(w.T(), err)
	}
	return host
}

func TestSnapshotsFillTheLink(t *testing.T) {
	for name, tt := range map[string]struct {
		groups, size int
		bandwidth    int64
		delay, limit time.Duration
	}{
		"many groups":       {30, 400_000, 1_200_000, time.Millisecond, 11 * time.Second},
		"slow link":         {1, 2_500_000, 250_000, time.Millisecond, 11 * time.Second},
		"very slow link":    {1, 600_000, 30_000, time.Millisecond, 30 * time.Second},
		"a piece takes 5 s": {1, 300_000, 12_000, time.Millisecond, 90 * time.Second},
		"fast and distant":  {1, 24_000_000, 125_000_000, 40 * time.Millisecond, 1500 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, sim.Config{Faults: sim.Faults{Delay: sim.Constant(tt.delay), Bandwidth: tt.bandwidth}}, func(w *sim.World) {
				t, config := w.T(), raft.Config{Voters: abc[:1], Learners: abc[1:2], DisableKeepEntries: true}
				a := startGroups(w, "a", tt.groups, tt.size, config)
				defer a.Close()
				for n := range a.Nodes() {
					require.NoError(t, n.Ready(t.Context()))
					require.NoError(t, n.Snapshot(t.Context()))
				}
				b := startGroups(w, "b", tt.groups, tt.size, config)
				defer b.Close()
				time.Sleep(tt.limit)
				for n := range b.Nodes() {
					require.EqualValues(t, 1, n.Stats().Fetched, n.Status().BehindReason)
				}
			})
		})
	}
}

// The leader replaces its snapshot several times during one round trip.
func TestFollowerCopiesTheNewestSnapshot(t *testing.T) {
	runLoaded(t, sim.Config{Faults: sim.Faults{Delay: sim.Constant(200 * time.Millisecond)}}, func(t *testing.T, g *loadedGroup) {
		g.config = raft.Config{Voters: abc[:1], Learners: abc[1:2], SnapshotEntries: 2, DisableKeepEntries: true}
		g.startGroup()
		g.crash("b")
		g.repeat(50*time.Millisecond, 1, g.nodes["a"].node.Propose)
		time.Sleep(time.Second)
		require.NoError(t, g.start("b").node.Ready(g.within(10*time.Second)))
	})
}

func TestDisksSlowerThanAnElectionElectALeader(t *testing.T) {
	sim.Seeds(t, 2, func(t *testing.T, seed uint64) {
		runLoaded(t, sim.Config{Seed: seed}, func(t *testing.T, g *loadedGroup) {
			g.configure = func(_ string, s *slowNode) { s.save.takes = 1300 * time.Millisecond }
			g.startGroup()
			g.requireWrites(10 * time.Second)
		})
	})
}
