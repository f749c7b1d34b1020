package regions

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/tcp"
)

// The connections of the leader hang at their first large write, as with a wrong MTU on its machine.
func TestALeaderWithStuckEntriesIsReplaced(t *testing.T) {
	onNetwork(t, link{2 * ms, 100}, func(t *testing.T, w *network) {
		g := w.raftGroup(raft.Config{StateMachine: fixedResult{}})
		w.hangIf(func(x write) bool { return x.from == "a" && x.size > 8000 })
		go within(100*ms, propose(g.nodes[0], 60_000))
		pause(100 * ms)
		took := 100*ms + timeUntil(func() bool { return within(100*ms, propose(g.nodes[1], 100)) == nil })
		require.LessOrEqual(t, took, 8*time.Second)
	})
}

// A leader with LeaseReads is cut off in the middle of a large command.
func TestADeadLeaderIsReplacedAndReadsNothingOld(t *testing.T) {
	onNetwork(t, link{2 * ms, 10}, func(t *testing.T, w *network) {
		g := w.raftGroup(raft.Config{StateMachine: fixedResult{}, LeaseReads: true})
		_ = within(600*ms, propose(g.nodes[0], 1<<20))
		w.cutOff("a")
		took := timeUntil(func() bool { return g.nodes[1].Status().Role == raft.Leader || g.nodes[2].Status().Role == raft.Leader })
		require.LessOrEqual(t, took, 2*time.Second)
		require.Error(t, within(time.Second, g.nodes[0].Barrier), "the old leader has confirmed a read")
	})
}

// A longer default Timeout would pass the sweep, at this price.
func TestADeadPrimaryIsReplaced(t *testing.T) {
	onNetwork(t, link{2 * ms, 100}, func(t *testing.T, w *network) {
		c := newCell(w, 100)
		defer c.end()
		op := pbftPropose(false)(c)
		w.cutOff("a")
		require.NoError(t, within(2*time.Second, func(ctx context.Context) error { return op(ctx, 0) }))
	})
}

// Another group of the Host gets a burst of commands that fills the link for 13 s.
func TestALeaseOutlastsABurstOfAnotherGroup(t *testing.T) {
	onNetwork(t, link{70 * ms, 10}, func(t *testing.T, w *network) {
		g := w.raftGroup(raft.Config{StateMachine: fixedResult{}})
		leases, _ := w.leaseGroup(g)
		held := must(leases[1].AcquireWithin(t.Context(), "held", time.Minute))
		for range 16 {
			go within(time.Minute, propose(g.nodes[0], 1e6))
		}
		pause(time.Minute)
		if err := context.Cause(held.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestAnAllowThatListsServicesRefusesNoMember(t *testing.T) {
	onNetwork(t, link{70 * ms, 10}, func(t *testing.T, w *network) {
		w.allow = func(_, service string, _ bool) bool { return service == "raft" }
		g := w.raftGroup(raft.Config{StateMachine: fixedResult{}})
		_ = within(10*time.Second, propose(g.nodes[0], 1<<20))
		for _, p := range g.transports[1].Stats().Peers {
			if p.Denied > 0 {
				t.Errorf("b has refused %d messages of %s", p.Denied, p.Name)
			}
		}
	})
}

// A recorder notes the services on which a node takes one-way messages.
type recorder struct {
	*tcp.Transport
	services []string
}

func (r *recorder) Receive(service string, h func(string, []byte)) func() {
	r.services = append(r.services, service)
	return r.Transport.Receive(service, h)
}

// Raft logs a body of an unknown version, which shows that the body has passed Allow.
func TestAnAllowThatProtectsRaftStillDoes(t *testing.T) {
	onNetwork(t, link{2 * ms, 100}, func(t *testing.T, w *network) {
		w.allow = func(peer, service string, _ bool) bool { return service != "raft" || slices.Contains(names, peer) }
		a := &recorder{Transport: w.join("a")}
		client := w.join("client")
		log := newCell(w, 0)
		n := must(raft.Start(raft.Config{
			Transport: a, Storage: raft.NewMemoryStorage(), StateMachine: fixedResult{}, Voters: []string{"a"},
			Logger: slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelError})),
		}))
		for _, service := range a.services {
			_ = client.Send("a", service, []byte{200})
		}
		pause(time.Second)
		require.NoError(t, n.Close())
		require.Empty(t, log.end(), "a message of a client has reached Raft through one of %q", a.services)
	})
}

func TestIdleGroupsShareTheirHeartbeats(t *testing.T) {
	onNetwork(t, link{2 * ms, 1000}, func(t *testing.T, w *network) {
		g := w.raftGroup(raft.Config{StateMachine: fixedResult{}})
		for i := range 100 {
			for _, host := range g.hosts {
				must(host.Start(raft.Config{Group: fmt.Sprint(i), Storage: raft.NewMemoryStorage(), StateMachine: fixedResult{}, Voters: names}))
			}
		}
		count := func() (n uint64) {
			for _, tr := range g.transports {
				for _, p := range tr.Stats().Peers {
					n += p.MessagesSent + p.RequestsSent
				}
			}
			return n
		}
		pause(10 * time.Second)
		before := count()
		pause(5 * time.Second)
		require.LessOrEqual(t, (count()-before)/5, uint64(1000), "messages a second")
	})
}

// The pings of the sender wait behind its data, so the receiver must speak unasked.
func TestALongUploadKeepsItsConnection(t *testing.T) {
	onNetwork(t, link{70 * ms, 10}, func(t *testing.T, w *network) {
		a := w.join("a")
		w.join("b").Serve("s", discard)
		for range 6 {
			_ = a.Send("b", "s", make([]byte, 1e6))
		}
		if _, err := a.Call(t.Context(), "b", "s", make([]byte, 1e6)); err != nil {
			t.Error(err)
		}
	})
}

// tcp.Config.KeepAlive promises this also for an idle connection.
func TestASilentPeerIsNoticed(t *testing.T) {
	for _, use := range []string{"idle", "call", "send"} {
		t.Run(use, func(t *testing.T) {
			onNetwork(t, link{70 * ms, 10}, func(t *testing.T, w *network) {
				a, b := w.join("a"), w.join("b")
				a.Serve("s", discard)
				b.Serve("s", discard)
				must(a.Call(t.Context(), "b", "s", nil))
				must(b.Call(t.Context(), "a", "s", nil))
				pause(7 * time.Second)
				w.hangIf(func(write) bool { return true })
				began := time.Now()
				switch use {
				case "call":
					_ = within(time.Minute, func(ctx context.Context) error { return errOf(a.Call(ctx, "b", "s", nil)) })
				case "send":
					for a.Send("b", "s", nil) == nil && a.Stats().Peers[0].Up && time.Since(began) < time.Minute {
						pause(100 * ms)
					}
				default:
					for a.Stats().Peers[0].Up && time.Since(began) < time.Minute {
						pause(100 * ms)
					}
				}
				require.LessOrEqual(t, time.Since(began), 5*time.Second)
			})
		})
	}
}

func TestAFirewallThatForgetsIdleConnections(t *testing.T) {
	onNetwork(t, link{70 * ms, 10}, func(t *testing.T, w *network) {
		w.hangIf(func(x write) bool { return x.idle > 10*time.Second })
		a := w.join("a")
		w.join("b").Serve("s", discard)
		for range 2 {
			if _, err := a.Call(t.Context(), "b", "s", make([]byte, 60_000)); err != nil {
				t.Error(err)
			}
			pause(20 * time.Second)
		}
	})
}
