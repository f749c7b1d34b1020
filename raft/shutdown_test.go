package raft_test

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

func TestShutdownFailsNoCommand(t *testing.T) {
	sim.Seeds(t, 2, func(t *testing.T, seed uint64) {
		runLoaded(t, sim.Config{Seed: seed}, func(t *testing.T, g *loadedGroup) {
			g.config.Learners = []string{"d"}
			g.configure = func(_ string, s *slowNode) { s.apply.takes, s.save.takes = 20*time.Millisecond, 3*time.Millisecond }
			g.startGroup()
			g.repeat(7*time.Millisecond, 1, g.client.Propose)
			g.repeat(11*time.Millisecond, 1, g.nodes["d"].node.Propose)
			for _, choose := range []func() string{g.leader, g.follower, g.leader} {
				name, local := choose(), make(chan error)
				n := g.nodes[name].node
				go func() {
					var err error
					for err == nil {
						_, err = n.Propose(g.ctx, nil)
					}
					local <- err
				}()
				time.Sleep(50 * time.Millisecond)
				g.shutDown(name)
				err := <-local
				require.ErrorIs(t, err, raft.ErrClosed)
				require.ErrorIs(t, err, raft.ErrDropped, "only a command that began too late fails")
				g.requireWrites(raft.DefaultElection / 2)
				require.NoError(t, g.start(name).node.Ready(g.ctx))
			}
			g.requireNoFailureSince(0)
		})
	})
}

// The learner hears of the next leader a second late, and sends commands to the old one until then.
func TestShutdownWaitsForLateCommands(t *testing.T) {
	simulate(t, tenMillisecondRTT, raft.Config{Voters: abc, Learners: []string{"d"}}, func(t *testing.T, s *simulatedGroup) {
		s.start("a", "b", "c", "d")
		learner := s.nodes["d"]
		s.propose("first")
		s.pass(2 * time.Second)
		leader := s.leader()
		name := leader.Status().Node
		for _, other := range abc {
			if other != name {
				s.Hold(other, "d")
				time.AfterFunc(time.Second, func() { s.Release(other, "d") })
			}
		}
		ctx, cancel := timeout(s, time.Minute)
		defer cancel()
		must(learner.Propose(ctx, []byte("second")))
		failures := make([]error, 20)
		var callers sync.WaitGroup
		for i := range failures {
			callers.Go(func() {
				time.Sleep(time.Duration(100+7*i) * time.Millisecond)
				_, failures[i] = learner.Propose(ctx, []byte("late"))
			})
		}
		require.NoError(t, leader.Shutdown(ctx))
		s.Cut("d", name) // the machine is switched off, so nothing refuses a call
		s.Crash(name)
		callers.Wait()
		require.NoError(t, errors.Join(failures...))
	})
}

func TestShutdownWithoutAMajorityEndsWithItsContext(t *testing.T) {
	runLoaded(t, noFaults, func(t *testing.T, g *loadedGroup) {
		g.startGroup()
		n := g.nodes[g.leader()].node
		g.shutDown(g.follower())
		g.shutDown(g.follower())
		g.callers.Go(func() { _, _ = n.Propose(g.ctx, nil) })
		g.Wait()
		err := n.Shutdown(g.within(10 * time.Second))
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorContains(t, err, "voters do not answer")
		require.ErrorIs(t, n.Ready(g.ctx), raft.ErrClosed)
	})
}

func TestShutdownOfAHostSpreadsItsLeaders(t *testing.T) {
	sim.Run(t, noFaults, func(w *sim.World) {
		t, hosts := w.T(), map[string]*raft.Host{}
		for _, name := range abc {
			hosts[name] = startGroups(w, name, 60, 0, raft.Config{Voters: abc})
			defer hosts[name].Close()
		}
		time.Sleep(3 * time.Second)
		for n := range hosts["a"].Nodes() {
			require.NoError(t, n.TransferLeadership(t.Context(), "a"))
		}
		time.Sleep(time.Second)
		require.NoError(t, hosts["a"].Shutdown(t.Context()))
		time.Sleep(raft.DefaultHeartbeat)
		leaders := map[string]int{}
		for n := range hosts["b"].Nodes() {
			leaders[n.Status().Leader]++
		}
		require.Equal(t, 60, leaders["b"]+leaders["c"])
		require.InDelta(t, 30, leaders["b"], 12)
	})
}

func TestStalledLeaderWarnsAndHandsOver(t *testing.T) {
	for _, part := range []string{"storage", "state machine"} {
		var logged bytes.Buffer
		runLoaded(t, noFaults, func(t *testing.T, g *loadedGroup) {
			g.config.Logger = logTo(&logged)
			g.startGroup()
			old := g.leader()
			g.nodes[old].save.hangs.Store(part == "storage")
			g.nodes[old].apply.hangs.Store(part != "storage")
			g.repeat(300*time.Millisecond, 1, g.client.Propose)
			time.Sleep(5 * time.Second)
			require.NotEqual(t, old, g.leader())
			require.Contains(t, g.nodes[old].node.Status().BehindReason, part)
			g.requireWrites(time.Second)
		})
		require.Contains(t, logged.String(), "the node is stalled")
	}
}

func TestWorkThatIsSlowEverywhereSucceedsAndKeepsTheLeader(t *testing.T) {
	runLoaded(t, noFaults, func(t *testing.T, g *loadedGroup) {
		g.configure = func(_ string, s *slowNode) { s.apply.takes = 10 * time.Second }
		g.startGroup()
		term := g.nodes["a"].node.Status().Term
		session, err := g.client.NewSession(g.ctx)
		require.NoError(t, err)
		_, err = session.Propose(g.within(time.Minute), nil)
		require.NoError(t, err)
		_, err = g.client.Query(g.within(time.Minute), nil)
		require.NoError(t, err)
		require.Equal(t, term, g.nodes["a"].node.Status().Term)
	})
}

func TestPlannedPromotionUnderLoadFailsNoCommand(t *testing.T) {
	runLoaded(t, tenMillisecondRTT, func(t *testing.T, g *loadedGroup) {
		g.config.Voters, g.config.Learners = abc[:1], abc[1:]
		g.startGroup()
		g.repeat(3*time.Millisecond, 1, g.client.Propose)
		time.Sleep(100 * time.Millisecond)
		require.NoError(t, g.nodes["a"].node.Reconfigure(g.ctx, raft.Membership{Voters: []string{"b"}, Learners: []string{"a", "c"}}))
		g.requireWrites(raft.DefaultElection / 2)
		time.Sleep(200 * time.Millisecond)
		g.requireNoFailureSince(0)
	})
}

// The leader has a random order of successors, so each follower is tried as the unsuitable one.
func TestLeaderHandsOverToAVoterThatKeepsUp(t *testing.T) {
	for _, stalled := range abc[1:] {
		deploy(t, func(t *testing.T, d *deployment) {
			defer d.states[stalled].block()()
			time.Sleep(6 * raft.DefaultElection)
			require.NoError(t, d.nodes["a"].TransferLeadership(d.ctx, ""))
			time.Sleep(raft.DefaultHeartbeat)
			require.NotContains(t, []string{"", "a", stalled}, d.nodes["a"].Status().Leader)
		})
	}
}

func TestLeaderDoesNotHandOverToAVoterThatStops(t *testing.T) {
	deploy(t, func(t *testing.T, d *deployment) {
		for _, name := range abc[1:] { // a waiting call keeps Shutdown from ending
			defer d.states[name].block()()
			time.Sleep(raft.DefaultHeartbeat)
			go func() { _ = d.nodes[name].Barrier(d.ctx) }()
			d.Wait()
			go func() { _ = d.nodes[name].Shutdown(d.ctx) }()
		}
		d.Wait()
		require.ErrorContains(t, d.nodes["a"].TransferLeadership(d.ctx, ""), "no other voter is connected and can take over")
		require.Equal(t, raft.Leader, d.nodes["a"].Status().Role)
	})
}

// The machine of the leader is switched off after Shutdown. The commands that a learner still sends there
// have an uncertain outcome, so it must learn of the next leader before that one's first commit.
func TestLearnerTurnsToTheNextLeaderAfterShutdown(t *testing.T) {
	network := sim.Config{Seed: 1, Faults: sim.Faults{Delay: sim.Constant(10 * time.Millisecond)}}
	simulate(t, network, raft.Config{Voters: abc, Learners: []string{"d"}}, func(t *testing.T, s *simulatedGroup) {
		s.start("a", "b", "c", "d")
		ctx, cancel := timeout(s, time.Minute)
		defer cancel()
		learner := s.nodes["d"]
		require.NoError(t, learner.Ready(ctx))
		s.pass(2 * time.Second)
		old := learner.Status().Leader
		require.NoError(t, s.nodes[old].Shutdown(ctx))
		s.Cut("d", old)
		s.Crash(old)

		var failed atomic.Int64
		var callers sync.WaitGroup
		for range 100 {
			callers.Go(func() {
				if _, err := learner.Propose(ctx, []byte("x")); err != nil {
					failed.Add(1)
				}
			})
			s.pass(time.Millisecond)
		}
		callers.Wait()
		require.LessOrEqual(t, failed.Load(), int64(25), "only the commands of about one round trip may fail")
	})
}
