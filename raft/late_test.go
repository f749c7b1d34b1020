package raft_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/sim"
)

// A sizeLimitedTransport loses messages above 1,000 bytes without an error, as a proxy may.
type sizeLimitedTransport struct{ transport.Transport }

func (s sizeLimitedTransport) Send(to, service string, body []byte) error {
	if len(body) > 1000 {
		return nil
	}
	return s.Transport.Send(to, service, body)
}

func TestEntryThatIsTooLargeForThePathIsReported(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		t := w.T()
		var nodes []*raft.Node
		for _, name := range abc {
			n := must(raft.Start(raft.Config{
				Transport: sizeLimitedTransport{w.Join(name)}, Storage: raft.NewMemoryStorage(), StateMachine: &recorder{}, Voters: abc,
			}))
			defer n.Close()
			nodes = append(nodes, n)
		}
		require.NoError(t, nodes[0].Ready(t.Context()))
		require.NoError(t, nodes[0].TransferLeadership(t.Context(), "a"))
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		_, err := nodes[0].Propose(ctx, make([]byte, 2000))
		require.ErrorContains(t, err, "limits on the size of messages")
		require.Contains(t, nodes[0].Status().BehindReason, "have not reached b, c")
		require.Zero(t, must(nodes[1].Health(t.Context())).FailureTolerance)

		require.NoError(t, nodes[0].TransferLeadership(t.Context(), "b")) // which replaces the entry
		time.Sleep(time.Second)
		require.Empty(t, nodes[0].Status().BehindReason)
		_, err = nodes[0].Propose(t.Context(), []byte("small"))
		require.NoError(t, err)
	})
}

// A cutTransport loses the large messages to the node d, and the very large ones to all nodes.
type cutTransport struct{ transport.Transport }

func (c cutTransport) Send(to, service string, body []byte) error {
	if len(body) > 10_000 || to == "d" && len(body) > 1000 {
		return nil
	}
	return c.Transport.Send(to, service, body)
}

// underLateLeader calls check with the health of a group whose leader a is late, and in which d lacks
// a committed entry.
func underLateLeader(t *testing.T, voters, learners []string, check func(*testing.T, raft.Health)) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		t := w.T()
		var nodes []*raft.Node
		for _, name := range slices.Concat(voters, learners) {
			n := must(raft.Start(raft.Config{
				Transport: cutTransport{w.Join(name)}, Storage: raft.NewMemoryStorage(), StateMachine: &recorder{},
				Voters: voters, Learners: learners,
			}))
			defer n.Close()
			nodes = append(nodes, n)
		}
		leader := nodes[0]
		require.NoError(t, leader.Ready(t.Context()))
		require.NoError(t, leader.TransferLeadership(t.Context(), "a"))
		time.Sleep(time.Second)
		must(leader.Propose(t.Context(), make([]byte, 2000)))
		go func() { _, _ = leader.Propose(t.Context(), make([]byte, 20_000)) }()
		time.Sleep(7 * time.Second)
		check(t, must(leader.Health(t.Context())))
	})
}

func TestLateLeaderDoesNotHideALearnerThatIsBehind(t *testing.T) {
	underLateLeader(t, abc, []string{"d"}, func(t *testing.T, h raft.Health) {
		require.Contains(t, h.Members[3].Problem, "the node has saved")
		require.NoError(t, h.CanStop("a"))
	})
}

func TestLateLeaderDoesNotHideAVoterThatIsBehind(t *testing.T) {
	underLateLeader(t, []string{"a", "b", "d"}, nil, func(t *testing.T, h raft.Health) {
		require.ErrorContains(t, h.CanStop("a"), `"d": the node has saved`)
	})
}
