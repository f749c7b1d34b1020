package regions

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
)

// onNarrowLeader calls f with a group whose leader can send 2 Mbit/s to each follower.
func onNarrowLeader(t *testing.T, f func(t *testing.T, w *network, nodes []*raft.Node)) {
	onNetwork(t, link{10 * ms, 100}, func(t *testing.T, w *network) {
		g := w.raftGroup(raft.Config{StateMachine: fixedResult{}})
		w.setLayout(func(r route) bottleneck {
			if r.from == "a" {
				return uplink("a", 4)
			}
			return bottleneck{r, 100}
		})
		f(t, w, g.nodes)
	})
}

// offerCommands proposes 4 Mbit/s for a time. wait returns the number of failures.
// The commands are small enough to share a connection with confirmations.
func offerCommands(n *raft.Node, length, timeout time.Duration) (wait func() int64) {
	var calls sync.WaitGroup
	var failed atomic.Int64
	for at := time.Duration(0); at < length; at += 50 * ms {
		calls.Go(func() {
			pause(at)
			if within(timeout, propose(n, 25_000)) != nil {
				failed.Add(1)
			}
		})
	}
	return func() int64 {
		calls.Wait()
		return failed.Load()
	}
}

func TestWritesRecoverAfterATransferFromANarrowUplink(t *testing.T) {
	onNarrowLeader(t, func(t *testing.T, _ *network, nodes []*raft.Node) {
		defer offerCommands(nodes[1], 25*time.Second, 5*time.Second)()
		pause(15 * time.Second)
		require.NoError(t, nodes[0].TransferLeadership(t.Context(), ""))
		pause(10 * time.Second)
		require.Zero(t, offerCommands(nodes[1], 2*time.Second, 5*time.Second)())
		require.NotEqual(t, "a", nodes[1].Status().Leader)
	})
}

func TestOperatorReplacesALateLeader(t *testing.T) {
	for name, replace := range map[string]func(context.Context, []*raft.Node) error{
		"transfer":                    func(ctx context.Context, n []*raft.Node) error { return n[0].TransferLeadership(ctx, "b") },
		"transfer through a follower": func(ctx context.Context, n []*raft.Node) error { return n[1].TransferLeadership(ctx, "c") },
		"stop":                        func(ctx context.Context, n []*raft.Node) error { return n[0].Shutdown(ctx) },
	} {
		t.Run(name, func(t *testing.T) {
			onNarrowLeader(t, func(t *testing.T, _ *network, nodes []*raft.Node) {
				defer offerCommands(nodes[1], 15*time.Second, time.Minute)()
				pause(12 * time.Second)
				require.Contains(t, nodes[0].Status().BehindReason, "bandwidth")
				health := must(nodes[1].Health(t.Context()))
				require.NoError(t, health.CanStop("a"))
				require.ErrorContains(t, health.CanStop("b"), `"a": entries have waited`)
				require.Equal(t, raft.Leader, nodes[0].Status().Role)
				require.NoError(t, within(10*time.Second, func(ctx context.Context) error { return replace(ctx, nodes) }))
				require.NoError(t, within(3*time.Second, propose(nodes[1], 100)))
			})
		})
	}
}

// c has more of the backlog than b, so it wins the first election.
func TestLateLeaderHandsOverToTheSlowerFollower(t *testing.T) {
	onNarrowLeader(t, func(t *testing.T, w *network, nodes []*raft.Node) {
		w.setLayout(func(r route) bottleneck {
			if mbit, isNarrow := map[route]float64{{"a", "b"}: 1, {"a", "c"}: 2}[r]; isNarrow {
				return bottleneck{r, mbit}
			}
			return bottleneck{r, 100}
		})
		defer offerCommands(nodes[1], 12*time.Second, time.Minute)()
		pause(12 * time.Second)
		require.NoError(t, nodes[0].TransferLeadership(t.Context(), "b"))
		require.Equal(t, raft.Leader, nodes[1].Status().Role)
	})
}

// The backlog begins with commands that timed out once. A round of the load takes longer than the
// timeout of a forwarded command, so it would fail under another leader.
func TestABulkLoadKeepsItsLeaderAfterAnAbandonedBurst(t *testing.T) {
	onCell(t, link{20 * ms, 1}, 100_000, func(c *cell) {
		leader := c.raftGroup(raft.Config{StateMachine: fixedResult{}}).nodes[0]
		term := leader.Status().Term
		for range 20 {
			c.running.Go(func() { _ = within(5*time.Second, propose(leader, c.size)) })
			pause(ms) // one message with all of them would take so long that the leader counts as stuck
		}
		pause(6 * time.Second)
		for range 20 {
			c.watch(10*ms, func() {
				if err := propose(leader, c.size)(c.ctx); err != nil {
					c.fault("failed", err.Error())
				}
			})
			pause(50 * ms)
		}
		pause(40 * time.Second)
		require.Equal(c.t, term, leader.Status().Term)
	})
}

// The burst fills the link for four seconds. Later commands must not take the link from it.
func TestABurstOfSmallCommandsKeepsItsShareOfTheLink(t *testing.T) {
	onNetwork(t, link{10 * ms, 5}, func(t *testing.T, w *network) {
		leader := w.raftGroup(raft.Config{StateMachine: fixedResult{}}).nodes[0]
		results := make(chan error, 100)
		for range cap(results) {
			go func() { results <- within(5*time.Second, propose(leader, 25_000)) }()
			pause(ms)
		}
		require.Zero(t, offerCommands(leader, 6*time.Second, 5*time.Second)())
		for range cap(results) {
			require.NoError(t, <-results)
		}
	})
}
