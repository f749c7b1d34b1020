package raft_test

// This file tests the calls that arrive while the leader is being removed.

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/core"
	"github.com/parley-go/parley/transport/sim"
)

// A removalStorage can stall when it saves a membership without "a".
type removalStorage struct {
	raft.Storage
	stall atomic.Int64 // a time.Duration
}

func (s *removalStorage) Save(b raft.Batch) error {
	for _, e := range b.Entries {
		var m raft.Membership
		if e.Kind == core.EntryMembership && m.UnmarshalBinary(e.Data) == nil && !m.Contains("a") {
			time.Sleep(time.Duration(s.stall.Swap(0)))
		}
	}
	return s.Storage.Save(b)
}

// A removalGroup is a group that "a" leads. Its links have a round trip of 20 ms.
type removalGroup struct {
	*sim.World
	ctx    context.Context
	nodes  map[string]*raft.Node
	states map[string]*timedMachine
	disks  map[string]*removalStorage
}

func runRemoval(t *testing.T, voters []string, f func(t *testing.T, g *removalGroup)) {
	t.Helper()
	sim.Run(t, sim.Config{Seed: 1, Trace: 1, Faults: sim.Faults{Delay: sim.Constant(10 * time.Millisecond)}}, func(w *sim.World) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		g := &removalGroup{w, ctx, map[string]*raft.Node{}, map[string]*timedMachine{}, map[string]*removalStorage{}}
		for _, name := range voters {
			g.states[name] = &timedMachine{}
			g.disks[name] = &removalStorage{Storage: raft.NewMemoryStorage()}
			g.nodes[name] = must(raft.Start(raft.Config{
				Transport: w.Join(name), Storage: g.disks[name], StateMachine: g.states[name], Voters: voters,
			}))
			defer g.nodes[name].Close()
		}
		for _, name := range voters {
			require.NoError(w.T(), g.nodes[name].Ready(ctx))
		}
		require.NoError(w.T(), g.nodes["a"].TransferLeadership(ctx, "a"))
		time.Sleep(2 * time.Second)
		f(w.T(), g)
	})
}

// proposeDuring starts a command on a node after each gap, from shortly before an operation until shortly
// after it. It fails unless each command succeeds within the limit, and is applied once.
func (g *removalGroup) proposeDuring(node string, gap, limit time.Duration, operation func() error) {
	var ended atomic.Bool
	var callers sync.WaitGroup
	commands := 0
	callers.Go(func() {
		for ; !ended.Load(); time.Sleep(gap) {
			commands++
			callers.Go(func() {
				ctx, cancel := context.WithTimeout(g.ctx, limit)
				defer cancel()
				_, err := g.nodes[node].Propose(ctx, nil)
				assert.NoError(g.T(), err)
			})
		}
	})
	time.Sleep(10 * gap)
	err := operation()
	time.Sleep(10 * gap)
	ended.Store(true)
	callers.Wait()
	require.NoError(g.T(), err)
	require.NoError(g.T(), g.nodes["b"].Barrier(g.ctx))
	require.Len(g.T(), g.states["b"].applied(), commands)
}

func TestRemovingTheLeaderDelaysCommandsOnlyBriefly(t *testing.T) {
	for name, voters := range map[string][]string{"two": {"a", "b"}, "three": abc, "five": abcde} {
		t.Run(name, func(t *testing.T) {
			runRemoval(t, voters, func(_ *testing.T, g *removalGroup) {
				g.proposeDuring("b", 3*time.Millisecond, raft.DefaultElection/4, func() error { return g.nodes["b"].Remove(g.ctx, "a") })
			})
		})
	}
}

// The limit is one round trip and a half.
func TestRemovingAFollowerDelaysNoCommand(t *testing.T) {
	runRemoval(t, abc, func(_ *testing.T, g *removalGroup) {
		g.proposeDuring("a", 3*time.Millisecond, 30*time.Millisecond, func() error { return g.nodes["a"].Remove(g.ctx, "c") })
	})
}

// A learner hears the outcome of its commands from the next leader.
func TestLeaderThatBecomesALearnerFailsNoCommand(t *testing.T) {
	runRemoval(t, []string{"a", "b"}, func(_ *testing.T, g *removalGroup) {
		g.proposeDuring("a", 3*time.Millisecond, raft.DefaultElection/4, func() error {
			return g.nodes["a"].Reconfigure(g.ctx, raft.Membership{Voters: []string{"b"}, Learners: []string{"a"}})
		})
	})
}

func TestRemovalThatWaitsForADiskFailsNoCommand(t *testing.T) {
	runRemoval(t, abc, func(_ *testing.T, g *removalGroup) {
		g.disks["c"].stall.Store(int64(700 * time.Millisecond))
		g.proposeDuring("b", 20*time.Millisecond, time.Second, func() error { return g.nodes["b"].Remove(g.ctx, "a") })
	})
}

// Only a has the entry that removes it, so only a can win the next election.
func TestLeaderThatIsElectedDuringItsRemovalFailsNoCommand(t *testing.T) {
	runRemoval(t, []string{"a", "b"}, func(t *testing.T, g *removalGroup) {
		a, b := g.nodes["a"], g.nodes["b"]
		var removal sync.WaitGroup
		defer removal.Wait()
		removal.Go(func() { _ = a.Reconfigure(g.ctx, raft.Membership{Voters: []string{"b"}}) })
		time.Sleep(15 * time.Millisecond) // the reply to the joint membership is on its way
		g.Cut("a", "b")
		time.Sleep(4 * time.Second)
		require.NotEqual(t, raft.Leader, a.Status().Role)
		require.False(t, a.Status().Membership.Contains("a"))
		require.True(t, b.Status().Membership.Contains("a"))
		elected := a.Stats().Elected
		g.proposeDuring("b", 15*time.Millisecond, 10*time.Second, func() error {
			g.Mend("a", "b")
			time.Sleep(3 * time.Second)
			return nil
		})
		require.Greater(t, a.Stats().Elected, elected)
	})
}

// If the refusal said "not the leader", a client would wait for the next term with its reads too.
// Leases are renewed by such reads.
func TestClientReadsWhileTheRemovalOfTheLeaderWaits(t *testing.T) {
	runRemoval(t, abc, func(t *testing.T, g *removalGroup) {
		client := must(raft.Connect(g.Join("client"), abc...))
		g.disks["c"].stall.Store(int64(3 * time.Second))
		var callers sync.WaitGroup
		defer callers.Wait()
		callers.Go(func() { assert.NoError(t, g.nodes["b"].Remove(g.ctx, "a")) })
		time.Sleep(500 * time.Millisecond)
		callers.Go(func() { assert.NoError(t, withData(client.Propose, "")(g.ctx)) })
		time.Sleep(200 * time.Millisecond)
		reads := pacedCalls{count: 10, gap: 150 * time.Millisecond, timeout: 100 * time.Millisecond}
		require.NoError(t, errors.Join(reads.run(withData(client.Query, ""))...))
	})
}
