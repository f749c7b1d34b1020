package regions

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/lease"
	"github.com/parley-go/parley/transport/tcp"
)

// A fixedResult is a state machine that gives the same result for each command and query.
type fixedResult struct{ result []byte }

func (m fixedResult) Apply(commands []raft.Command) error {
	for i := range commands {
		commands[i].Result = m.result
	}
	return nil
}
func (m fixedResult) Query(context.Context, []byte) ([]byte, error) { return m.result, nil }
func (fixedResult) Restore(io.Reader) error                         { return nil }
func (fixedResult) Snapshot() (func(io.Writer) error, error) {
	return func(io.Writer) error { return nil }, nil
}

// A group is a Raft group of three that "a" leads.
type group struct {
	transports []*tcp.Transport
	hosts      []*raft.Host
	nodes      []*raft.Node
}

func (w *network) raftGroup(config raft.Config) (g group) {
	for _, name := range names {
		tr := w.join(name)
		host := must(raft.NewHost(raft.HostConfig{Transport: tr}))
		w.closeLater(host.Close)
		config.Storage = raft.NewMemoryStorage()
		config.Voters = names
		g.transports = append(g.transports, tr)
		g.hosts = append(g.hosts, host)
		g.nodes = append(g.nodes, must(host.Start(config)))
	}
	w.leadFromA(g.nodes)
	return g
}

func (w *network) leadFromA(nodes []*raft.Node) {
	for _, n := range nodes {
		w.setUp(n.Ready)
	}
	for range 10 {
		pause(3 * time.Second)
		if nodes[0].Status().Role == raft.Leader {
			return
		}
		_ = within(10*time.Second, func(ctx context.Context) error { return nodes[0].TransferLeadership(ctx, "a") })
	}
	w.t.Fatal("the leadership cannot be moved")
}

func (c *cell) watchTerm(nodes []*raft.Node) {
	term := nodes[0].Status().Term
	c.watch(100*ms, func() {
		for _, n := range nodes {
			switch s := n.Status(); {
			case s.Term > term:
				c.fault("elections", fmt.Sprint(s.Term-term))
			case s.Leader == "" || s.BehindReason != "":
				c.fault("alarm", "no leader, or behind: "+s.BehindReason)
			}
		}
	})
}

func (c *cell) watchHealth(n *raft.Node) {
	c.watch(700*ms, func() {
		if h, err := n.Health(c.ctx); err != nil || h.FailureTolerance != 1 {
			c.fault("alarm of Health", fmt.Sprint(errors.Join(err, h.CanStop("a"))))
		}
	})
}

func (c *cell) holdLease(leases *lease.Leases) {
	held := must(leases.AcquireWithin(c.ctx, "held", time.Minute)).Context()
	context.AfterFunc(held, func() { c.fault("lost lease", context.Cause(held).Error()) })
}

func (c *cell) watchedGroup(result int) group {
	g := c.raftGroup(raft.Config{StateMachine: fixedResult{make([]byte, result)}})
	c.watchTerm(g.nodes)
	return g
}

func raftCommand(node int) func(*cell) operation {
	return func(c *cell) operation {
		n := c.watchedGroup(0).nodes[node]
		return func(ctx context.Context, i int) error { return errOf(n.Propose(ctx, c.body(i))) }
	}
}

func raftResult(c *cell) operation {
	follower := c.watchedGroup(c.size).nodes[1]
	return func(ctx context.Context, _ int) error { return c.whole(follower.Propose(ctx, []byte("x"))) }
}

func raftQuery(c *cell) operation {
	c.watchedGroup(c.size)
	client := must(raft.Connect(c.join("client"), names...))
	return func(ctx context.Context, _ int) error { return c.whole(client.Query(ctx, []byte("x"))) }
}

// raftProbes asks a follower for the health of the group, while the leader takes commands.
func raftProbes(c *cell) operation {
	g := c.watchedGroup(0)
	c.watch(700*ms, func() {
		if err := g.nodes[1].CheckAvailable(c.ctx); err != nil {
			c.fault("alarm of CheckAvailable", fmt.Sprint(err))
		}
	})
	c.watchHealth(g.nodes[1])
	return func(ctx context.Context, i int) error { return errOf(g.nodes[0].Propose(ctx, c.body(i))) }
}

// raftBesideCalls has an idle group that has once had a command of 40 kB. The load is that of another service.
func raftBesideCalls(c *cell) operation {
	g := c.raftGroup(raft.Config{StateMachine: fixedResult{}})
	_ = within(time.Minute, propose(g.nodes[0], 40_000))
	pause(10 * time.Second)
	c.leadFromA(g.nodes)
	c.watchTerm(g.nodes)
	for _, tr := range g.transports {
		tr.Serve("s", discard)
	}
	return func(ctx context.Context, i int) error {
		other := make(chan error)
		go func() { other <- errOf(g.transports[0].Call(ctx, "b", "s", c.body(i))) }()
		return errors.Join(errOf(g.transports[0].Call(ctx, "c", "s", c.body(i))), <-other)
	}
}

func (w *network) leaseGroup(g group) (leases []*lease.Leases, nodes []*raft.Node) {
	for _, host := range g.hosts {
		l := must(lease.Start(host, lease.Config{Storage: raft.NewMemoryStorage(), Voters: names}))
		w.closeLater(l.Close)
		leases = append(leases, l)
		nodes = append(nodes, l.Node())
	}
	w.leadFromA(nodes)
	return leases, nodes
}

// leaseBesideGroup holds one lease and acquires others, while another group of the Host takes
// commands. Only what happens to the leases counts.
func leaseBesideGroup(c *cell) operation {
	g := c.raftGroup(raft.Config{StateMachine: fixedResult{}})
	leases, nodes := c.leaseGroup(g)
	c.holdLease(leases[1])
	c.watchTerm(nodes)
	return func(ctx context.Context, i int) error {
		c.running.Go(func() { _, _ = g.nodes[0].Propose(c.ctx, c.body(i)) })
		l, err := leases[1].Acquire(ctx, fmt.Sprint(i))
		if err == nil {
			c.running.Go(l.Release)
		}
		return err
	}
}

func propose(n *raft.Node, size int) func(context.Context) error {
	return func(ctx context.Context) error { return errOf(n.Propose(ctx, make([]byte, size))) }
}

// Each command takes longer than Election, on links that are outside the promise.
func TestOneCommandKeepsTheLeader(t *testing.T) {
	for size, l := range map[int]link{1 << 20: {70 * ms, 5}, 40_000: {350 * ms, 1000}} {
		onCell(t, l, size, func(c *cell) {
			leader := c.watchedGroup(0).nodes[0]
			require.NoError(c.t, within(30*time.Second, propose(leader, size)))
			pause(5 * time.Second)
		})
	}
}

// The connections between the followers have been closed as idle.
func TestHealthOfAFarGroupAfterIdling(t *testing.T) {
	onNetwork(t, link{300 * ms, 1000}, func(t *testing.T, w *network) {
		follower := w.raftGroup(raft.Config{StateMachine: fixedResult{}}).nodes[1]
		for range 3 {
			pause(6 * time.Minute)
			health := must(follower.Health(t.Context()))
			require.NoError(t, health.CanStop("a"))
			require.Equal(t, 1, health.FailureTolerance)
		}
	})
}
