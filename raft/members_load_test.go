package raft_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
)

// runWithBacklog runs f for loads under which entries always wait for more than three election timeouts.
func runWithBacklog(t *testing.T, f func(t *testing.T, g *busyGroup, clients int)) {
	for _, clients := range []int{45, 120} {
		t.Run(fmt.Sprint(clients, " clients"), func(t *testing.T) {
			runBusyGroup(t, func(t *testing.T, g *busyGroup) { f(t, g, clients) })
		})
	}
}

func TestAddVoterEndsUnderLoad(t *testing.T) {
	runWithBacklog(t, func(t *testing.T, g *busyGroup, clients int) {
		machine := &costlyMachine{}
		machine.cost.Store(int64(100 * time.Millisecond))
		g.nodes["d"] = must(raft.Start(raft.Config{Transport: g.Join("d"), Storage: raft.NewMemoryStorage(), StateMachine: machine}))
		require.NoError(t, g.nodes["a"].AddLearner(g.ctx, "d"))
		g.load(clients, time.Minute)
		time.Sleep(20 * time.Second)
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
