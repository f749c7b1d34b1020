package regions

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
)

// This test checks the advice of docs/deployment.md, and logs its figures. Each covers 20 runs of three
// nodes, at 10 Mbit/s without loss. A pause includes connection setup between the followers, and one commit.
//
//	SIM_SEEDS=20 go -C verify test ./regions -v -run ElectionOfThree
func TestElectionOfThreeRoundTripsKeepsTheLeader(t *testing.T) {
	for _, rtt := range []time.Duration{2 * ms, 70 * ms, 330 * ms, 600 * ms} {
		election := max(raft.DefaultElection, 3*rtt)
		t.Run(fmt.Sprint(rtt), func(t *testing.T) {
			var pauses []time.Duration
			for range seeds(t, 1) {
				onCell(t, link{rtt, 10}, raft.DefaultMaxCommand, func(c *cell) {
					pauses = append(pauses, c.failoverAfterLargeCommands(election))
				})
			}
			t.Logf("Election %v: writes pause for %v to %v", election, slices.Min(pauses), slices.Max(pauses))
		})
	}
}

// failoverAfterLargeCommands returns the time from cutting off the leader to the next commit.
func (c *cell) failoverAfterLargeCommands(election time.Duration) time.Duration {
	nodes := c.raftGroup(raft.Config{StateMachine: fixedResult{}, Election: election}).nodes
	c.watchTerm(nodes)
	for range 3 {
		require.NoError(c.t, within(time.Minute, propose(nodes[0], c.size)))
		pause(3 * time.Second)
	}
	c.end()
	c.cutOff("a")
	commits := func(n *raft.Node) bool {
		return n.Status().Role == raft.Leader && propose(n, 100)(context.Background()) == nil
	}
	took := timeUntil(func() bool { return slices.ContainsFunc(nodes[1:], commits) })
	require.Less(c.t, took, 10*election)
	return took
}
