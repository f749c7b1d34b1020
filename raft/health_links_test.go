package raft_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/sim"
)

func TestLeaderMayNotStopIfTheOthersCannotReachEachOther(t *testing.T) {
	deploy(t, func(t *testing.T, d *deployment) {
		require.Nil(t, d.health("a").Unreachable)
		d.Cut("b", "c")
		h := d.health("a")
		require.Equal(t, map[string][]string{"b": {"c"}, "c": {"b"}}, h.Unreachable)
		require.Zero(t, h.FailureTolerance)
		require.ErrorIs(t, h.CanStop("a"), raft.ErrUnsafe)
		require.ErrorContains(t, h.CanStop("a"), `"b" cannot reach ["c"]`)
		require.NoError(t, h.CanStop("b"), "the leader reaches c")
		require.ErrorIs(t, h.CanStop("b", "c"), raft.ErrUnsafe)
		require.ErrorIs(t, d.nodes["a"].Remove(d.ctx, "a"), raft.ErrUnsafe)

		d.Heal()
		require.NoError(t, d.hosts["a"].CanStop(d.ctx))
		d.Partition(abc[:2], abc[2:])
		began := d.Elapsed()
		require.Nil(t, d.health("a").Unreachable, "a silent voter is no broken link")
		require.Less(t, d.Elapsed()-began, raft.DefaultElection*5/4)
	})
}

func TestLeaderMayStopIfAMajorityOfTheOthersIsConnected(t *testing.T) {
	deploy(t, func(t *testing.T, d *deployment) {
		d.start(abc, "d", "e")
		require.NoError(t, d.nodes["a"].AddVoter(d.ctx, "d"))
		require.NoError(t, d.nodes["a"].AddVoter(d.ctx, "e"))
		d.Cut("b", "c")
		d.Cut("d", "c")
		h := d.health("a")
		require.Equal(t, 1, h.FailureTolerance)
		require.NoError(t, h.CanStop("a"))
		require.NoError(t, h.CanStop("d", "e"))
		require.ErrorIs(t, h.CanStop("a", "e"), raft.ErrUnsafe)

		// e reaches all, but cannot win an election if its log is shorter than theirs.
		d.Cut("b", "d")
		require.ErrorIs(t, d.hosts["a"].CanStop(d.ctx), raft.ErrUnsafe)
	})
}

// A pausingTransport is like transport/tcp after a failed dial: it does not call a paused node until
// that node has made contact.
type pausingTransport struct {
	transport.Transport
	paused sync.Map
}

func (p *pausingTransport) Call(ctx context.Context, to, service string, body []byte) ([]byte, error) {
	if _, paused := p.paused.Load(to); paused {
		return nil, transport.ErrUnreachable
	}
	return p.Transport.Call(ctx, to, service, body)
}

func (p *pausingTransport) Receive(service string, h func(string, []byte)) func() {
	return p.Transport.Receive(service, func(from string, body []byte) {
		p.paused.Delete(from)
		h(from, body)
	})
}

func (p *pausingTransport) Serve(service string, h func(context.Context, string, []byte) ([]byte, error)) func() {
	return p.Transport.Serve(service, func(ctx context.Context, from string, body []byte) ([]byte, error) {
		p.paused.Delete(from)
		return h(ctx, from, body)
	})
}

// Each voter is restarted twice. The learner d asks.
func TestEveryVoterMayStopInTheRollOutOfAHealthyGroup(t *testing.T) {
	sim.Run(t, sim.Config{Faults: sim.Faults{Delay: sim.Constant(20 * time.Millisecond)}}, func(w *sim.World) {
		t := w.T()
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		nodes, transports, storages := map[string]*raft.Node{}, map[string]*pausingTransport{}, map[string]raft.Storage{}
		defer func() {
			for _, n := range nodes {
				require.NoError(t, n.Close())
			}
		}()
		start := func(name string, network *pausingTransport) {
			transports[name] = network
			nodes[name] = must(raft.Start(raft.Config{Transport: network, Storage: storages[name], StateMachine: &recorder{}, Voters: abc, Learners: []string{"d"}}))
		}
		for _, name := range []string{"a", "b", "c", "d"} {
			storages[name] = raft.NewMemoryStorage()
			start(name, &pausingTransport{Transport: w.Join(name)})
		}
		for _, name := range abc {
			require.NoError(t, nodes[name].Ready(ctx))
		}
		for _, name := range []string{"c", "b", "a", "c", "b", "a"} {
			h := must(nodes["d"].Health(ctx))
			require.Nil(t, h.Unreachable)
			require.Equal(t, 1, h.FailureTolerance)
			require.NoError(t, h.CanStop(name))

			require.NoError(t, nodes[name].Shutdown(ctx))
			w.Crash(name)
			time.Sleep(3 * time.Second)
			for _, other := range abc {
				transports[other].paused.Store(name, true)
			}
			start(name, &pausingTransport{Transport: w.Restart(name, nil)})
			require.NoError(t, nodes[name].Ready(ctx))
		}
	})
}
