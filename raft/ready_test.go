package raft_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

// A costlyMachine needs some time for each command.
type costlyMachine struct {
	recorder
	cost atomic.Int64
}

func (m *costlyMachine) Apply(commands []raft.Command) error {
	time.Sleep(time.Duration(m.cost.Load()) * time.Duration(len(commands)))
	return m.recorder.Apply(commands)
}

// A busyGroup has the voters a, b and c, and a leads it. A command takes 100 ms.
type busyGroup struct {
	*sim.World
	election time.Duration
	adapt    func(*raft.Config) // changes the configuration of each node; may be nil
	t        *testing.T
	ctx      context.Context
	clients  sync.WaitGroup
	nodes    map[string]*raft.Node
	machines map[string]*costlyMachine
	storages map[string]raft.Storage
}

func runBusyGroup(t *testing.T, f func(t *testing.T, g *busyGroup)) {
	runBusyGroupWith(t, raft.DefaultElection, f)
}

func runBusyGroupWith(t *testing.T, election time.Duration, f func(t *testing.T, g *busyGroup)) {
	runAdaptedGroup(t, election, nil, f)
}

func runAdaptedGroup(t *testing.T, election time.Duration, adapt func(*raft.Config), f func(t *testing.T, g *busyGroup)) {
	sim.Run(t, sim.Config{Faults: sim.Faults{Delay: sim.Constant(3 * time.Millisecond)}}, func(w *sim.World) {
		ctx, cancel := context.WithTimeout(w.T().Context(), 10*time.Minute)
		g := &busyGroup{
			World: w, t: w.T(), ctx: ctx, election: election, adapt: adapt,
			nodes: map[string]*raft.Node{}, machines: map[string]*costlyMachine{}, storages: map[string]raft.Storage{},
		}
		defer func() {
			cancel()
			g.clients.Wait()
			for _, n := range g.nodes {
				require.NoError(g.t, n.Close())
			}
		}()
		for _, name := range abc {
			g.storages[name] = raft.NewMemoryStorage()
			g.start(w.Join(name))
		}
		require.NoError(g.t, g.nodes["a"].Ready(ctx))
		require.NoError(g.t, g.nodes["a"].TransferLeadership(ctx, "a"))
		time.Sleep(15 * time.Second)
		f(g.t, g)
	})
}

func (g *busyGroup) start(transport *sim.Transport) {
	name := transport.Local()
	g.machines[name] = &costlyMachine{}
	g.machines[name].cost.Store(int64(100 * time.Millisecond))
	config := raft.Config{Transport: transport, Storage: g.storages[name], StateMachine: g.machines[name], Voters: abc, Election: g.election}
	if g.adapt != nil {
		g.adapt(&config)
	}
	node, err := raft.Start(config)
	require.NoError(g.t, err)
	g.nodes[name] = node
}

// load starts clients that each propose one command after the other.
func (g *busyGroup) load(clients int, timeout time.Duration) {
	leader := g.nodes["a"]
	for range clients {
		g.clients.Go(func() {
			for g.ctx.Err() == nil {
				ctx, cancel := context.WithTimeout(g.ctx, timeout)
				_, _ = leader.Propose(ctx, nil)
				cancel()
			}
		})
	}
}

// probe calls a check with the time that package server gives it.
func (g *busyGroup) probe(check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(g.ctx, 750*time.Millisecond)
	defer cancel()
	return check(ctx)
}

// A command may share its batch with later ones, so it waits for up to two commands of each client.
// With 15 clients, that is at most three election timeouts. With 45, it is less than ten, but a
// follower can be too far behind a leader that has just finished a batch.
func TestBusyNodesStayAvailable(t *testing.T) {
	const probes = 20
	for clients, mayFail := range map[int]int{15: 0, 45: probes / 4} {
		runBusyGroup(t, func(t *testing.T, g *busyGroup) {
			g.load(clients, time.Minute)
			stale := 0
			failed := map[string]int{}
			for range probes {
				time.Sleep(730 * time.Millisecond)
				for _, name := range abc {
					if g.probe(g.nodes[name].CheckAvailable) != nil {
						failed[name]++
					}
				}
				if g.probe(g.nodes["b"].CheckReady) != nil {
					stale++
				}
			}
			require.Zero(t, failed["a"], "the leader with %d clients", clients)
			require.LessOrEqual(t, max(failed["b"], failed["c"]), mayFail, "a follower with %d clients", clients)
			require.Greater(t, stale, mayFail, "CheckReady still waits for the state machine")
		})
	}
}

func TestBusyNodeThatIsCutOffIsNotAvailable(t *testing.T) {
	for _, name := range []string{"a", "c"} {
		runBusyGroup(t, func(t *testing.T, g *busyGroup) {
			g.load(20, time.Minute)
			time.Sleep(5 * time.Second)
			g.cut(name, sim.Faults{Drop: 1})
			require.Error(t, g.probe(g.nodes[name].CheckAvailable))
		})
	}
}

func (g *busyGroup) cut(name string, faults sim.Faults) {
	for _, other := range abc {
		if other != name {
			g.Link(name, other).Set(faults)
			g.Link(other, name).Set(faults)
		}
	}
}

func TestNodeWhoseStateMachineHangsIsNotAvailable(t *testing.T) {
	for limit, names := range map[time.Duration][]string{5 * time.Second: {"c"}, 7 * time.Second: {"a"}, 12 * time.Second: abc} {
		runBusyGroup(t, func(t *testing.T, g *busyGroup) {
			for _, name := range names {
				defer g.machines[name].block()()
			}
			g.load(1, time.Second)
			time.Sleep(limit)
			for _, name := range names {
				require.ErrorContains(t, g.probe(g.nodes[name].CheckAvailable), "for the state machine", name)
			}
		})
	}
}

func TestNodeThatCatchesUpIsNotAvailable(t *testing.T) {
	for name, interrupt := range map[string]func(g *busyGroup){
		"restart": func(g *busyGroup) {
			time.Sleep(30 * time.Second)
			g.Crash("c")
			require.NoError(g.t, g.nodes["c"].Close())
			g.start(g.Restart("c", nil))
		},
		"partition": func(g *busyGroup) {
			g.cut("c", sim.Faults{Drop: 1})
			time.Sleep(30 * time.Second)
			g.cut("c", sim.Faults{})
		},
	} {
		t.Run(name, func(t *testing.T) {
			runBusyGroup(t, func(t *testing.T, g *busyGroup) {
				require.NoError(t, g.probe(g.nodes["c"].CheckAvailable))
				g.load(1, time.Minute)
				interrupt(g)
				g.machines["c"].cost.Store(int64(30 * time.Millisecond))
				missed := g.nodes["a"].Status().Commit
				for g.probe(g.nodes["c"].CheckAvailable) != nil {
					require.NoError(t, g.ctx.Err())
					time.Sleep(100 * time.Millisecond)
				}
				require.GreaterOrEqual(t, g.nodes["c"].Status().Applied, missed)
			})
		})
	}
}

func TestNoVoterMayStopWhileAllWritesTimeOut(t *testing.T) {
	runBusyGroup(t, func(t *testing.T, g *busyGroup) {
		g.load(60, 5*time.Second)
		time.Sleep(20 * time.Second)
		for range 60 {
			h, err := g.nodes["b"].Health(g.ctx)
			require.NoError(t, err)
			for _, name := range abc {
				require.ErrorIs(t, h.CanStop(name), raft.ErrUnsafe, "after %v", g.Elapsed())
			}
			time.Sleep(700 * time.Millisecond)
		}
	})
}

func TestNodeThatRestartsUnderLoadBecomesAvailable(t *testing.T) {
	runBusyGroup(t, func(t *testing.T, g *busyGroup) {
		g.Crash("c")
		require.NoError(t, g.nodes["c"].Close())
		g.load(20, time.Minute)
		time.Sleep(time.Second)
		g.start(g.Restart("c", nil))
		time.Sleep(15 * time.Second)
		for range 10 {
			require.NoError(t, g.probe(g.nodes["c"].CheckAvailable))
			time.Sleep(730 * time.Millisecond)
		}
	})
}

// runWithBacklog runs f for loads under which entries always wait for more than three election timeouts.
func runWithBacklog(t *testing.T, f func(t *testing.T, g *busyGroup, clients int)) {
	for _, clients := range []int{45, 120} {
		t.Run(fmt.Sprint(clients, " clients"), func(t *testing.T) {
			runBusyGroup(t, func(t *testing.T, g *busyGroup) { f(t, g, clients) })
		})
	}
}

// addBusyLearner starts clients, and then adds the learner d.
func (g *busyGroup) addBusyLearner(clients int) {
	g.load(clients, time.Minute)
	time.Sleep(10 * time.Second) // so that the learner begins with a backlog, and keeps it
	machine := &costlyMachine{}
	machine.cost.Store(int64(100 * time.Millisecond))
	g.nodes["d"] = must(raft.Start(raft.Config{Transport: g.Join("d"), Storage: raft.NewMemoryStorage(), StateMachine: machine}))
	require.NoError(g.t, g.nodes["a"].AddLearner(g.ctx, "d"))
	time.Sleep(20 * time.Second)
}

func TestAddVoterEndsUnderLoad(t *testing.T) {
	runWithBacklog(t, func(t *testing.T, g *busyGroup, clients int) {
		g.addBusyLearner(clients)
		ctx, cancel := context.WithTimeout(g.ctx, 2*time.Minute)
		defer cancel()
		require.NoError(t, g.nodes["a"].AddVoter(ctx, "d"))
	})
}

func TestDeadVoterCanBeRemovedUnderLoad(t *testing.T) {
	runWithBacklog(t, func(t *testing.T, g *busyGroup, clients int) {
		g.load(clients, time.Minute)
		time.Sleep(20 * time.Second)
		g.Crash("c")
		err := raft.ErrUnsafe
		for attempt := 0; attempt < 20 && err != nil; attempt++ {
			require.ErrorIs(t, err, raft.ErrUnsafe)
			time.Sleep(1700 * time.Millisecond)
			err = g.nodes["a"].Remove(g.ctx, "c")
		}
		require.NoError(t, err)
	})
}

func TestRemoveDoesNotCountOnAVoterThatHangsUnderLoad(t *testing.T) {
	runBusyGroup(t, func(t *testing.T, g *busyGroup) {
		defer g.machines["b"].block()()
		g.load(20, time.Minute)
		time.Sleep(6 * time.Second)
		require.ErrorIs(t, g.nodes["a"].Remove(g.ctx, "c"), raft.ErrUnsafe)
	})
}

// The clients give up and send new commands, so the followers keep their backlog.
func TestLeaderThatHangsHandsOverToABusyVoter(t *testing.T) {
	runBusyGroup(t, func(t *testing.T, g *busyGroup) {
		g.load(60, 5*time.Second)
		time.Sleep(20 * time.Second)
		leader := g.nodes["a"].Status().Leader
		defer g.machines[leader].block()()
		time.Sleep(time.Minute)
		require.NotEqual(t, raft.Leader, g.nodes[leader].Status().Role)
	})
}

func TestStatusShowsASteadyBacklog(t *testing.T) {
	runBusyGroup(t, func(t *testing.T, g *busyGroup) {
		g.load(60, 5*time.Second)
		time.Sleep(20 * time.Second)
		for range 30 {
			require.Contains(t, g.nodes["b"].Status().BehindReason, "for the state machine")
			time.Sleep(700 * time.Millisecond)
		}
	})
}

// A caller waits for a learner without a problem before it promotes the learner with Reconfigure.
func TestBusyLearnerIsHealthyAtTimes(t *testing.T) {
	runWithBacklog(t, func(t *testing.T, g *busyGroup, clients int) {
		g.addBusyLearner(clients)
		for must(g.nodes["a"].Health(g.ctx)).Members[3].Problem != "" {
			require.Less(t, g.Elapsed(), 3*time.Minute)
			time.Sleep(time.Second)
		}
	})
}

// A critical alert fires if FailureTolerance is negative for two minutes, so a backlog alone must not
// make a voter unhealthy.
func TestBusyVoterIsHealthyAtTimes(t *testing.T) {
	runBusyGroup(t, func(t *testing.T, g *busyGroup) {
		g.load(60, 5*time.Second)
		for {
			b := must(g.nodes["a"].Health(g.ctx)).Members[1]
			if b.Problem == "" && b.ApplyAge >= 3*raft.DefaultElection {
				return
			}
			require.Less(t, g.Elapsed(), 3*time.Minute)
			time.Sleep(700 * time.Millisecond)
		}
	})
}
