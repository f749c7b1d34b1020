package raft_test

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/testkit/openloop"
	"github.com/parley-go/parley/internal/wait"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/sim"
	"github.com/parley-go/parley/transport/tcp"
)

// A timedMachine takes the time that a command or a query names, such as "600ms".
type timedMachine struct{ recorder }

func (m *timedMachine) Apply(commands []raft.Command) error {
	for _, command := range commands {
		if work, err := time.ParseDuration(string(command.Data)); err == nil {
			time.Sleep(work)
		}
	}
	return m.recorder.Apply(commands)
}

func (m *timedMachine) Query(ctx context.Context, query []byte) ([]byte, error) {
	if work, err := time.ParseDuration(string(query)); err == nil {
		return nil, wait.Sleep(ctx, work)
	}
	return nil, nil
}

// A servedGroup has three voters and a client, which has made no call yet.
type servedGroup struct {
	*sim.World
	client    *raft.Client
	nodes     map[string]*raft.Node
	leader    string // the first one
	followers []string
}

// A servedNetwork is the network of a servedGroup.
type servedNetwork struct {
	delay time.Duration // in one direction
	tcp   bool          // transport/tcp with its defaults runs on top of the simulator
}

var (
	farNetwork = servedNetwork{delay: 40 * time.Millisecond} // a call takes 160 ms, and a search 80 ms
	tcpNetwork = servedNetwork{delay: time.Millisecond, tcp: true}
)

func (n servedNetwork) run(t *testing.T, f func(t *testing.T, g *servedGroup)) {
	t.Helper()
	sim.Run(t, sim.Config{Trace: 1, Faults: sim.Faults{Delay: sim.Constant(n.delay)}}, func(w *sim.World) {
		g := &servedGroup{World: w, nodes: map[string]*raft.Node{}}
		for _, name := range abc {
			network := n.join(w, name)
			defer network.Close()
			g.nodes[name] = must(raft.Start(raft.Config{
				Transport: network, Storage: raft.NewMemoryStorage(), Voters: abc, StateMachine: &timedMachine{},
			}))
			defer g.nodes[name].Close()
		}
		network := n.join(w, "client")
		defer network.Close()
		g.client = must(raft.Connect(network, abc...))
		for _, node := range g.nodes {
			require.NoError(w.T(), node.Ready(context.Background()))
		}
		time.Sleep(time.Second)
		g.leader = g.nodes["a"].Status().Leader
		g.followers = slices.DeleteFunc(slices.Clone(abc), func(name string) bool { return name == g.leader })
		f(w.T(), g)
	})
}

func (n servedNetwork) join(w *sim.World, name string) transport.Transport {
	machine := w.Join(name)
	if !n.tcp {
		return machine
	}
	return must(tcp.Listen(name, "", tcp.Config{
		Plaintext: true, Logger: slog.New(slog.DiscardHandler), Listener: must(machine.Listen("tcp", ":7000")),
		Resolve: func(node string) (string, error) { return node + ":7000", nil },
		Dial:    func(ctx context.Context, addr string) (net.Conn, error) { return machine.DialContext(ctx, "tcp", addr) },
	}))
}

// meetLeader lets the client find the leader.
func (g *servedGroup) meetLeader() {
	require.NoError(g.T(), g.command("")(context.Background()))
}

// silenceLeader drops all packets from and to the first leader.
func (g *servedGroup) silenceLeader() {
	g.Partition([]string{g.leader}, append([]string{"client"}, g.followers...))
}

func (g *servedGroup) command(work string) openloop.Call { return withData(g.client.Propose, work) }
func (g *servedGroup) query(work string) openloop.Call   { return withData(g.client.Query, work) }

func withData(method func(context.Context, []byte) ([]byte, error), data string) openloop.Call {
	return func(ctx context.Context) error {
		_, err := method(ctx, []byte(data))
		return err
	}
}

// pacedCalls describes calls that begin at equal gaps, whether or not the earlier ones have returned.
type pacedCalls struct {
	count        int
	gap, timeout time.Duration
	cancel       bool // the callers cancel at the timeout, and have no deadline
}

// run returns the errors of the calls, in the order of their start.
func (p pacedCalls) run(call openloop.Call) []error {
	if p.cancel {
		call = openloop.HideDeadline(call)
	}
	errs := make([]error, p.count)
	var callers sync.WaitGroup
	for i := range errs {
		callers.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), p.timeout)
			defer cancel()
			errs[i] = call(ctx)
		})
		time.Sleep(p.gap)
	}
	callers.Wait()
	return errs
}

// requireSuccessFrom fails unless all calls from the one with the index first have succeeded.
func requireSuccessFrom(t *testing.T, first int, errs []error) {
	t.Helper()
	for i := first; i < len(errs); i++ {
		require.NoError(t, errs[i], "call %d of %d", i, len(errs))
	}
}
