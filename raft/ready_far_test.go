package raft_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

// runFarGroup calls f with a group under load, whose read index takes longer than a probe may.
func runFarGroup(t *testing.T, f func(t *testing.T, g *busyGroup)) {
	runBusyGroup(t, func(t *testing.T, g *busyGroup) {
		for _, name := range abc {
			g.cut(name, sim.Faults{Delay: sim.Constant(230 * time.Millisecond)})
		}
		g.load(3, time.Minute)
		time.Sleep(3 * time.Second)
		f(t, g)
	})
}

func TestFarNodesAreAvailable(t *testing.T) {
	runFarGroup(t, func(t *testing.T, g *busyGroup) {
		for _, name := range abc {
			require.NoError(t, g.probe(g.nodes[name].CheckAvailable), name)
		}
	})
}

func TestFarNodeThatIsDeafOrMuteIsNotAvailable(t *testing.T) {
	for _, link := range [][2]string{{"a", "c"}, {"c", "a"}} {
		runFarGroup(t, func(t *testing.T, g *busyGroup) {
			g.Cut(link[0], link[1])
			require.Error(t, g.probe(g.nodes["c"].CheckAvailable))
		})
	}
}

func TestFarNodeWhoseStateMachineHangsIsNotAvailable(t *testing.T) {
	runFarGroup(t, func(t *testing.T, g *busyGroup) {
		defer g.machines["c"].block()()
		time.Sleep(6 * time.Second)
		require.ErrorContains(t, g.probe(g.nodes["c"].CheckAvailable), "for the state machine")
	})
}

func TestLearnerOfALeaderWithoutAMajorityIsNotAvailable(t *testing.T) {
	runBusyGroup(t, func(t *testing.T, g *busyGroup) {
		g.nodes["d"] = must(raft.Start(raft.Config{Transport: g.Join("d"), Storage: raft.NewMemoryStorage(), StateMachine: &recorder{}}))
		require.NoError(t, g.nodes["a"].AddLearner(g.ctx, "d"))
		require.NoError(t, g.nodes["d"].Ready(g.ctx))
		require.NoError(t, g.probe(g.nodes["d"].CheckAvailable))
		g.Partition([]string{"a", "d"}, []string{"b", "c"})
		time.Sleep(time.Second)
		require.Error(t, g.probe(g.nodes["d"].CheckAvailable))
	})
}
