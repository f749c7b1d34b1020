package raft_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/core"
	"github.com/parley-go/parley/raft/internal/peer"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/sim"
)

// A congestedTransport can hold back one-way messages while calls pass, as transport/tcp does behind a
// large body.
type congestedTransport struct {
	transport.Transport
	calls      atomic.Int64
	cannotDial atomic.Bool // only responses leave

	mu        sync.Mutex
	congested bool
	queued    []func()
}

func (c *congestedTransport) Send(to, service string, body []byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cannotDial.Load() {
		return nil
	}
	if !c.congested {
		return c.Transport.Send(to, service, body)
	}
	body = slices.Clone(body)
	c.queued = append(c.queued, func() { _ = c.Transport.Send(to, service, body) })
	return nil
}

func (c *congestedTransport) Call(ctx context.Context, to, service string, body []byte) ([]byte, error) {
	c.calls.Add(1)
	if c.cannotDial.Load() {
		return nil, transport.ErrUnreachable
	}
	return c.Transport.Call(ctx, to, service, body)
}

func (c *congestedTransport) setCongested(congested bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.congested = congested
	for _, send := range c.queued {
		send()
	}
	c.queued = nil
}

// A congestedHost has one node of each group.
type congestedHost struct {
	congestedTransport
	nodes []*raft.Node
}

// runCongested starts groups on three hosts. Host a leads all of them.
func runCongested(t *testing.T, groups int, config raft.Config, f func(t *testing.T, a, b, c *congestedHost)) {
	runCongestedAt(t, 10*time.Millisecond, groups, config, f)
}

func runCongestedAt(t *testing.T, roundTrip time.Duration, groups int, config raft.Config, f func(t *testing.T, a, b, c *congestedHost)) {
	sim.Run(t, sim.Config{Faults: sim.Faults{Delay: sim.Constant(roundTrip / 2)}}, func(w *sim.World) {
		t := w.T()
		var hosts [3]congestedHost
		for i, name := range abc {
			hosts[i].Transport = w.Join(name)
			host, err := raft.NewHost(raft.HostConfig{Transport: &hosts[i]})
			require.NoError(t, err)
			defer host.Close()
			for group := range groups {
				config.Group, config.Voters = fmt.Sprint(group), abc
				config.Storage, config.StateMachine = raft.NewMemoryStorage(), &recorder{}
				n, err := host.Start(config)
				require.NoError(t, err)
				hosts[i].nodes = append(hosts[i].nodes, n)
			}
		}
		for _, n := range hosts[0].nodes {
			require.NoError(t, n.Ready(t.Context()))
			require.NoError(t, n.TransferLeadership(t.Context(), "a"))
		}
		time.Sleep(2 * time.Second)
		hosts[0].calls.Store(0)
		f(t, &hosts[0], &hosts[1], &hosts[2])
	})
}

func TestCongestedLeaderStaysAndAnswersReads(t *testing.T) {
	for _, leaseReads := range []bool{false, true} {
		runCongested(t, 1, raft.Config{LeaseReads: leaseReads}, func(t *testing.T, a, b, _ *congestedHost) {
			leader, follower := a.nodes[0], b.nodes[0]
			term, began := leader.Status().Term, time.Now()
			a.setCongested(true)
			time.Sleep(4 * time.Second)
			require.NoError(t, follower.Barrier(t.Context()))
			require.Empty(t, follower.Status().BehindReason)
			require.Greater(t, follower.Status().LastContact, 3900*time.Millisecond)
			require.True(t, leader.Status().Peers[0].Active)
			time.Sleep(6*time.Second - time.Since(began))
			a.setCongested(false)
			time.Sleep(2 * time.Second)
			require.Equal(t, term, follower.Status().Term)
			require.Empty(t, follower.Status().BehindReason)
			require.Empty(t, leader.Status().BehindReason)
		})
	}
}

func TestStuckLeaderIsReportedAndReplaced(t *testing.T) {
	runCongested(t, 1, raft.Config{}, func(t *testing.T, a, b, _ *congestedHost) {
		a.setCongested(true)
		time.Sleep(6 * time.Second)
		require.Contains(t, a.nodes[0].Status().BehindReason, "replication to b, c is stuck")
		require.Contains(t, b.nodes[0].Status().BehindReason, `replication from leader "a" is stuck`)
		time.Sleep(2 * time.Second)
		require.Contains(t, []string{"b", "c"}, b.nodes[0].Status().Leader)
		require.Empty(t, b.nodes[0].Status().BehindReason)
	})
}

func TestVoterThatOnlyConfirmsLetsNoOtherStop(t *testing.T) {
	runCongested(t, 1, raft.Config{}, func(t *testing.T, a, _, c *congestedHost) {
		canStop := func(name string) error { return must(a.nodes[0].Health(t.Context())).CanStop(name) }
		c.setCongested(true)
		time.Sleep(1300 * time.Millisecond)
		require.NoError(t, canStop("b"))
		time.Sleep(800 * time.Millisecond)
		require.ErrorIs(t, canStop("b"), raft.ErrUnsafe)
		require.NoError(t, canStop("c"))
		c.setCongested(false)
		time.Sleep(100 * time.Millisecond)
		require.NoError(t, canStop("b"))
	})
}

func TestLeaderThatFollowersCannotDialStepsDown(t *testing.T) {
	runCongested(t, 1, raft.Config{}, func(t *testing.T, a, b, c *congestedHost) {
		b.cannotDial.Store(true)
		c.cannotDial.Store(true)
		time.Sleep(1200 * time.Millisecond)
		require.NotEqual(t, raft.Leader, a.nodes[0].Status().Role)
	})
}

func TestIdleGroupNeedsNoConfirmations(t *testing.T) {
	for _, config := range []raft.Config{{}, {LeaseReads: true}, {Heartbeat: 500 * time.Millisecond, Election: time.Second}} {
		runCongested(t, 1, config, func(t *testing.T, a, _, _ *congestedHost) {
			time.Sleep(5 * time.Second)
			require.Zero(t, a.calls.Load())
		})
	}
}

func TestFarGroupsNeedConfirmationsOnlyWhileCongested(t *testing.T) {
	for _, roundTrip := range []time.Duration{170, 200, 250, 300, 400} {
		runCongestedAt(t, roundTrip*time.Millisecond, 2, raft.Config{}, func(t *testing.T, a, b, _ *congestedHost) {
			time.Sleep(3 * time.Second)
			require.Zero(t, a.calls.Load())
			a.setCongested(true)
			time.Sleep(3 * time.Second)
			require.Equal(t, "a", b.nodes[0].Status().Leader)
		})
	}
}

func TestGroupsShareTheirConfirmations(t *testing.T) {
	const groups, seconds, followers, ticksPerSecond = 40, 2, 2, 40
	runCongested(t, groups, raft.Config{}, func(t *testing.T, a, _, _ *congestedHost) {
		a.setCongested(true)
		time.Sleep(seconds * time.Second)
		require.LessOrEqual(t, a.calls.Load(), int64(seconds*followers*ticksPerSecond))
		for _, n := range a.nodes {
			require.Equal(t, raft.Leader, n.Status().Role)
		}
	})
}

func TestCallCarriesNoOtherMessagesThanConfirmations(t *testing.T) {
	runCongested(t, 1, raft.Config{}, func(t *testing.T, a, b, _ *congestedHost) {
		term := a.nodes[0].Status().Term
		body := peer.AppendMessage([]byte{peer.Version}, "0", &core.Message{Kind: core.MsgConfirm, Term: 99})
		body = peer.AppendMessage(body, "0", &core.Message{Kind: core.MsgHeartbeat, Term: 99})
		q := peer.Request{Op: peer.OpConfirm, Data: body}
		response, err := b.Call(t.Context(), "a", "raft", q.Append(nil))
		require.NoError(t, err)
		_, err = peer.ReadResponse("a", response)
		require.ErrorContains(t, err, peer.ErrMalformed.Error())
		require.Equal(t, term, a.nodes[0].Status().Term)
	})
}
