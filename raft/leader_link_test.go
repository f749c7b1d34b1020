package raft_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

func TestCallsLeaveAFrozenLeader(t *testing.T) {
	type caller interface {
		NewSession(context.Context) (*raft.Session, error)
		Propose(context.Context, []byte) ([]byte, error)
	}
	for _, outside := range []bool{false, true} {
		runLoaded(t, noFaults, func(t *testing.T, g *loadedGroup) {
			g.startGroup()
			var c caller = g.nodes[g.follower()].node
			if outside {
				c = g.client
			}
			session, err := c.NewSession(g.ctx)
			require.NoError(t, err)
			g.Pause(g.leader())
			began, plain := g.Elapsed(), make(chan error, 1)
			go func() {
				_, err := c.Propose(g.ctx, nil)
				plain <- err
			}()
			_, err = session.Propose(g.within(1500*time.Millisecond), nil)
			require.NoError(t, err)
			err = <-plain
			require.ErrorIs(t, err, raft.ErrUncertain)
			require.NotErrorIs(t, err, context.Canceled)
			require.Less(t, g.Elapsed()-began, 2500*time.Millisecond)
		})
	}
}

// The nearest node is a learner that never hears of the next leader.
func TestClientIgnoresTheDeadLeaderOfALearner(t *testing.T) {
	runLoaded(t, tenMillisecondRTT, func(_ *testing.T, g *loadedGroup) {
		g.config.Learners = []string{"d"}
		g.startGroup()
		g.Link("d", "client").Set(sim.Faults{Delay: sim.Constant(time.Millisecond)})
		g.Partition(abc, []string{"d"})
		g.crash(g.leader())
		g.requireWrites(3 * time.Second)
	})
}

func TestWaitsEndWithTheirReason(t *testing.T) {
	runLoaded(t, noFaults, func(t *testing.T, g *loadedGroup) {
		n, outside := g.start("a").node, g.Join("client")
		requireReason := func(err error, reason string) {
			t.Helper()
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.ErrorContains(t, err, reason)
		}
		const noLeader = "voters do not answer: b, c"
		requireReason(n.Ready(g.within(5*time.Second)), noLeader)
		requireReason(n.Barrier(g.within(time.Second)), noLeader)
		_, err := n.NewSession(g.within(time.Second))
		requireReason(err, noLeader)
		for _, tt := range []struct{ node, group, reason string }{
			{"a", "", noLeader}, {"a", "typo", `no node of group "typo"`}, {"typo", "", "[typo: "},
		} {
			client, err := raft.Connect(outside, tt.node)
			require.NoError(t, err)
			_, err = client.Group(tt.group).Propose(g.within(5*time.Second), nil)
			requireReason(err, tt.reason)
			_, err = client.Group(tt.group).Query(g.within(5*time.Second), nil)
			requireReason(err, tt.reason)
		}
	})
}

func TestReadsOnAFollowerShareRequests(t *testing.T) {
	runLoaded(t, tenMillisecondRTT, func(t *testing.T, g *loadedGroup) {
		g.startGroup()
		leader, follower := g.nodes[g.leader()].node, g.nodes[g.follower()]
		before, errs := leader.Stats().Requests, make(chan error)
		for i := range 100 {
			if i == 1 { // sends the shared request, and gives up
				g.callers.Go(func() { _ = follower.node.Barrier(g.within(2 * time.Millisecond)) })
				g.Wait()
			}
			go func() { errs <- follower.node.Barrier(g.ctx) }()
			g.Wait()
		}
		for range 100 {
			require.NoError(t, <-errs)
		}
		require.LessOrEqual(t, leader.Stats().Requests-before, uint64(4))

		// repeat checks that no read gets the answer to an earlier request.
		g.Link(g.leader(), g.follower()).Set(sim.Faults{Delay: sim.Constant(50 * time.Millisecond)})
		g.repeat(3*time.Millisecond, 1, leader.Propose)
		g.repeat(410*time.Microsecond, 0, func(ctx context.Context, _ []byte) ([]byte, error) {
			if err := follower.node.Barrier(ctx); err != nil {
				return nil, err
			}
			return follower.Query(ctx, nil)
		})
		time.Sleep(300 * time.Millisecond)
		g.requireNoFailureSince(0)
	})
}
