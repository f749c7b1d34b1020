package raft_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/internal/peer"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/sim"
)

// These tests give a node one fault that its leader's answers do not show. The numbers are those of the
// rules in docs/internals/raft-readiness.md.

// largeCommand is lost on the way to a node with nodeFaults.missesLarge.
var largeCommand = make([]byte, 2000)

// nodeFaults are the present faults of one node.
type nodeFaults struct {
	missesLarge  atomic.Bool // messages above 1,000 bytes do not reach it
	onlyCalls    atomic.Bool // its messages are lost, but not its confirmations
	holdsEntries atomic.Bool // Save does not return if the batch has entries
	reportsLate  atomic.Bool // a request for its report takes 2 s to reach it
}

type groupFaults map[string]*nodeFaults

type faultyTransport struct {
	transport.Transport
	faults groupFaults
}

func (f faultyTransport) Send(to, service string, body []byte) error {
	isMissed := len(body) > 1000 && f.faults[to].missesLarge.Load()
	if isMissed || f.faults[f.Local()].onlyCalls.Load() {
		return nil
	}
	return f.Transport.Send(to, service, body)
}

func (f faultyTransport) Call(ctx context.Context, to, service string, body []byte) ([]byte, error) {
	var q peer.Request
	if q.Decode(body) == nil && q.Op == peer.OpReport && f.faults[to].reportsLate.Load() {
		time.Sleep(2 * time.Second)
	}
	return f.Transport.Call(ctx, to, service, body)
}

type holdingStorage struct {
	raft.Storage
	faults *nodeFaults
}

func (s holdingStorage) Save(b raft.Batch) error {
	for len(b.Entries) > 0 && s.faults.holdsEntries.Load() {
		time.Sleep(100 * time.Millisecond)
	}
	return s.Storage.Save(b)
}

// runFaultyGroup calls f with an idle group. Ready has been called only on the leader a. adapt may be nil.
func runFaultyGroup(t *testing.T, adapt func(*raft.Config), f func(t *testing.T, g *busyGroup, faults groupFaults)) {
	faults := groupFaults{"a": {}, "b": {}, "c": {}, "d": {}}
	addFaults := func(c *raft.Config) {
		c.Storage = holdingStorage{c.Storage, faults[c.Transport.Local()]}
		c.Transport = faultyTransport{c.Transport, faults}
		if adapt != nil {
			adapt(c)
		}
	}
	runAdaptedGroup(t, raft.DefaultElection, addFaults, func(t *testing.T, g *busyGroup) {
		defer func() {
			for _, node := range faults {
				node.holdsEntries.Store(false)
			}
		}()
		f(t, g, faults)
	})
}

// onEachPath runs a test for the busy path, and then on links that leave time only for the far path.
func onEachPath(t *testing.T, adapt func(*raft.Config), f func(t *testing.T, g *busyGroup, faults groupFaults)) {
	t.Run("busy path", func(t *testing.T) { runFaultyGroup(t, adapt, f) })
	t.Run("far path", func(t *testing.T) {
		runFaultyGroup(t, adapt, func(t *testing.T, g *busyGroup, faults groupFaults) {
			g.moveApart()
			f(t, g, faults)
		})
	})
}

func (g *busyGroup) moveApart() {
	for _, name := range abc {
		g.cut(name, sim.Faults{Delay: sim.Constant(230 * time.Millisecond)})
	}
	time.Sleep(3 * time.Second)
}

// commit returns when the followers can know that a command is committed.
func (g *busyGroup) commit(command []byte) {
	must(g.nodes["a"].Propose(g.ctx, command))
	time.Sleep(500 * time.Millisecond)
}

// makeLeaderLate gives the leader an entry that reaches no follower.
func (g *busyGroup) makeLeaderLate(faults groupFaults) {
	faults["b"].missesLarge.Store(true)
	faults["c"].missesLarge.Store(true)
	leader := g.nodes["a"]
	g.clients.Go(func() { _, _ = leader.Propose(g.ctx, largeCommand) })
	time.Sleep(7 * time.Second)
	require.Contains(g.t, leader.Status().BehindReason, "have not reached b, c")
}

// Rule 2.
func TestReadyWaitsUntilTheLogIsSaved(t *testing.T) {
	runFaultyGroup(t, nil, func(t *testing.T, g *busyGroup, faults groupFaults) {
		faults["c"].holdsEntries.Store(true)
		g.commit(nil)
		require.ErrorContains(t, g.probe(g.nodes["c"].Ready), "has not saved the log")
		require.Len(t, g.machines["c"].applied(), 1)
		faults["c"].holdsEntries.Store(false)
		require.NoError(t, g.probe(g.nodes["c"].Ready))
	})
}

// Rule 3.
func TestReadyBeginsAgainIfTheNodeHasFallenBehind(t *testing.T) {
	runFaultyGroup(t, nil, func(t *testing.T, g *busyGroup, faults groupFaults) {
		release := g.machines["c"].block()
		g.commit(nil)
		ready := make(chan error, 1)
		go func() { ready <- g.nodes["c"].Ready(g.ctx) }()
		time.Sleep(2 * time.Second)
		faults["c"].missesLarge.Store(true)
		g.commit(largeCommand)
		release()
		time.Sleep(5 * time.Second)
		require.Empty(t, ready)
		faults["c"].missesLarge.Store(false)
		require.NoError(t, <-ready)
		require.Len(t, g.machines["c"].applied(), 2)
	})
}

// Rule 3. Such a node never catches up within an election timeout.
func TestReadyEndsOnABusyNodeThatReceivesItsEntries(t *testing.T) {
	runBusyGroup(t, func(t *testing.T, g *busyGroup) {
		g.load(30, time.Minute)
		time.Sleep(5 * time.Second)
		ctx, cancel := context.WithTimeout(g.ctx, 30*time.Second)
		defer cancel()
		require.NoError(t, g.nodes["c"].Ready(ctx))
	})
}

// Rule 5.
func TestProbeWaitsAtMostTwoElectionTimeouts(t *testing.T) {
	runFaultyGroup(t, nil, func(t *testing.T, g *busyGroup, faults groupFaults) {
		faults["c"].missesLarge.Store(true)
		g.commit(largeCommand)
		for _, check := range []func(context.Context) error{g.nodes["c"].CheckReady, g.nodes["c"].CheckAvailable} {
			began := time.Now()
			require.ErrorIs(t, check(g.ctx), context.DeadlineExceeded)
			require.Equal(t, 2*raft.DefaultElection, time.Since(began))
		}
	})
}

// Rules 9 and 19.
func TestNodeThatLacksACommittedEntryIsNotAvailable(t *testing.T) {
	onEachPath(t, nil, func(t *testing.T, g *busyGroup, faults groupFaults) {
		require.NoError(t, g.nodes["c"].Ready(g.ctx))
		faults["c"].missesLarge.Store(true)
		g.commit(largeCommand)
		require.NoError(t, g.probe(g.nodes["b"].CheckAvailable))
		require.Error(t, g.probeC())
	})
}

// Rules 9 and 19.
func TestUnsavedEntryCountsOnlyBeforeTheFirstReady(t *testing.T) {
	onEachPath(t, nil, func(t *testing.T, g *busyGroup, faults groupFaults) {
		faults["c"].holdsEntries.Store(true)
		g.commit(nil)
		require.Error(t, g.probeC())

		faults["c"].holdsEntries.Store(false)
		require.NoError(t, g.nodes["c"].Ready(g.ctx))
		faults["c"].holdsEntries.Store(true)
		g.commit(nil)
		require.NoError(t, g.probeC())
	})
}

// Rule 14. A state on disk gets only entries that the node has saved.
func TestNodeWhoseSaveHoldsUpItsStateIsNotAvailable(t *testing.T) {
	durable := func(c *raft.Config) { c.StateMachine = &hangingPart{} }
	onEachPath(t, durable, func(t *testing.T, g *busyGroup, faults groupFaults) {
		require.NoError(t, g.nodes["c"].Ready(g.ctx))
		faults["c"].holdsEntries.Store(true)
		g.commit(nil)
		require.NoError(t, g.probeC(), "a short wait is only load")
		time.Sleep(5 * time.Second)
		require.ErrorContains(t, g.probeC(), "a call of the storage has not returned")
	})
}

// Rule 17.
func TestFarFollowerOfALateLeaderIsNotAvailable(t *testing.T) {
	runFaultyGroup(t, nil, func(t *testing.T, g *busyGroup, faults groupFaults) {
		g.moveApart()
		require.NoError(t, g.probeC())
		g.makeLeaderLate(faults)
		require.Error(t, g.probeC())
	})
}

// Rule 19. Such a leader cannot confirm a read.
func TestGroupWithoutACommitInThisTermIsNotAvailable(t *testing.T) {
	runFaultyGroup(t, nil, func(t *testing.T, g *busyGroup, faults groupFaults) {
		for _, node := range faults {
			node.holdsEntries.Store(true)
		}
		require.NoError(t, g.nodes["a"].TransferLeadership(g.ctx, "b"))
		time.Sleep(200 * time.Millisecond)
		require.Equal(t, "b", g.nodes["c"].Status().Leader)
		require.Error(t, g.probe(g.nodes["b"].CheckAvailable))
		require.Error(t, g.probeC())
	})
}

// Rules 13 and 19. The disk counts once the other two have saved its registration.
func TestNodeWhoseDiskDoesNotCountIsNotAvailable(t *testing.T) {
	for name, wait := range map[string]time.Duration{
		"far path":  time.Second,      // before rule 17 applies
		"busy path": 14 * time.Second, // after rule 12 has ended
	} {
		t.Run(name, func(t *testing.T) {
			runFaultyGroup(t, nil, func(t *testing.T, g *busyGroup, faults groupFaults) {
				g.Crash("c")
				require.NoError(t, g.nodes["c"].Close())
				faults["b"].missesLarge.Store(true)
				leader := g.nodes["a"]
				g.clients.Go(func() { _, _ = leader.Propose(g.ctx, largeCommand) })
				g.storages["c"] = raft.NewMemoryStorage()
				g.start(g.Restart("c", nil))
				time.Sleep(wait)
				require.NoError(t, g.probe(g.nodes["c"].Barrier))
				require.ErrorContains(t, g.probeC(), "does not count yet")
				faults["b"].missesLarge.Store(false)
				time.Sleep(2 * time.Second)
				require.NoError(t, g.probeC())
			})
		})
	}
}

// Rule 25.
func TestLateLeaderWaitsLongerForAReply(t *testing.T) {
	runFaultyGroup(t, nil, func(t *testing.T, g *busyGroup, faults groupFaults) {
		problemOfD := func() string { return must(g.nodes["a"].Health(g.ctx)).Members[3].Problem }
		config := raft.Config{Transport: faultyTransport{g.Join("d"), faults}, Storage: raft.NewMemoryStorage(), StateMachine: &recorder{}}
		g.nodes["d"] = must(raft.Start(config))
		require.NoError(t, g.nodes["a"].AddLearner(g.ctx, "d"))
		require.NoError(t, g.nodes["d"].Ready(g.ctx))
		g.makeLeaderLate(faults)
		faults["d"].onlyCalls.Store(true)
		time.Sleep(3 * time.Second)
		require.Empty(t, problemOfD())
		time.Sleep(2500 * time.Millisecond)
		require.Contains(t, problemOfD(), "the leader gets no replies")
	})
}

// Rule 32.
func TestOnlyALateLeaderWaitsLongForTheReportOfASuccessor(t *testing.T) {
	runFaultyGroup(t, nil, func(t *testing.T, g *busyGroup, faults groupFaults) {
		faults["b"].reportsLate.Store(true)
		faults["c"].reportsLate.Store(true)
		require.ErrorIs(t, g.nodes["a"].TransferLeadership(g.ctx, ""), raft.ErrMembership)
		g.makeLeaderLate(faults)
		require.NoError(t, g.nodes["a"].TransferLeadership(g.ctx, ""))
		require.NotEqual(t, raft.Leader, g.nodes["a"].Status().Role)
	})
}
