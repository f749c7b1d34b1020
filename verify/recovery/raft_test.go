package recovery

import (
	"context"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/server"
)

// A constantMachine ignores its commands.
type constantMachine struct{}

func (constantMachine) Apply([]raft.Command) error                    { return nil }
func (constantMachine) Query(context.Context, []byte) ([]byte, error) { return nil, nil }
func (constantMachine) Restore(r io.Reader) error                     { return errorOf(io.ReadAll(r)) }

func (constantMachine) Snapshot() (func(io.Writer) error, error) {
	return func(w io.Writer) error { return errorOf(w.Write(order)) }, nil
}

func startRaft(n *node) *raft.Node { return startRaftWith(n, constantMachine{}) }

func startRaftWith(n *node, m raft.StateMachine) *raft.Node {
	config := raft.Config{Transport: n.listen(), Storage: n.openWAL(), Voters: voters, StateMachine: m, Logger: quiet}
	r := closeAtStop(n, must(raft.Start(config)))
	n.groups = append(n.groups, r)
	return r
}

func raftMember(n *node) call {
	startRaft(n)
	return nil
}

func onNode(newCall func(*raft.Node) call) program {
	return func(n *node) call { return newCall(startRaft(n)) }
}

// withOrder makes a call of a method that takes a command or a query.
func withOrder[Result any](f func(context.Context, []byte) (Result, error)) call {
	return func(ctx context.Context, _ int) error { return errorOf(f(ctx, order)) }
}

func nodePropose(r *raft.Node) call    { return withOrder(r.Propose) }
func nodeSession(r *raft.Node) call    { return inSession(r.NewSession) }
func barrier(r *raft.Node) call        { return unnumbered(r.Barrier) }
func checkReady(r *raft.Node) call     { return unnumbered(r.CheckReady) }
func checkAvailable(r *raft.Node) call { return unnumbered(r.CheckAvailable) }

func health(r *raft.Node) call {
	return func(ctx context.Context, _ int) error {
		h, err := r.Health(ctx)
		if err != nil {
			return err
		}
		return h.CanStop("c")
	}
}

func groupVersion(r *raft.Node) call {
	return func(ctx context.Context, _ int) error { return errorOf(r.GroupVersion(ctx)) }
}

// backup proposes first, so that each call needs a new snapshot.
func backup(r *raft.Node) call {
	return func(ctx context.Context, _ int) error {
		if _, err := r.Propose(ctx, order); err != nil {
			return err
		}
		return r.Backup(ctx, io.Discard)
	}
}

func compare(r *raft.Node) call {
	return func(ctx context.Context, _ int) error {
		comparison, err := r.Compare(ctx)
		if err != nil {
			return err
		}
		for _, member := range comparison.Members {
			if member.Problem != "" {
				return fmt.Errorf("%s was not compared: %s", member.Node, member.Problem)
			}
		}
		return nil
	}
}

// addVoter repeats a change that is done, as a controller does.
func addVoter(r *raft.Node) call {
	return func(ctx context.Context, _ int) error { return r.AddVoter(ctx, "a") }
}

func transferLeadership(r *raft.Node) call {
	return func(ctx context.Context, number int) error {
		return r.TransferLeadership(ctx, voters[uint(number)%uint(len(voters))])
	}
}

func connectRaft(n *node) *raft.Client { return must(raft.Connect(n.listen(), voters...)) }

func clientPropose(n *node) call { return withOrder(connectRaft(n).Propose) }
func clientQuery(n *node) call   { return withOrder(connectRaft(n).Query) }
func clientSession(n *node) call { return inSession(connectRaft(n).NewSession) }

// inSession lets each call open a session until there is one, as examples/counter does.
func inSession(open func(context.Context) (*raft.Session, error)) call {
	var current atomic.Pointer[raft.Session]
	return func(ctx context.Context, _ int) error {
		if current.Load() == nil {
			session, err := open(ctx)
			if err != nil {
				return err
			}
			current.Store(session)
		}
		return errorOf(current.Load().Propose(ctx, order))
	}
}

func startServer(n *node) *server.Server { return startServerWith(n, constantMachine{}) }

func startServerWith(n *node, m raft.StateMachine) *server.Server {
	s := closeAtStop(n, must(server.Start(server.Config{
		Cluster: "orders", Name: n.name, Voters: voters, Seeds: []string{"a:7946", "b:7946", "c:7946"},
		Dir: "/data", Plaintext: true, Machine: n.machine, Logger: quiet, Raft: raft.Config{StateMachine: m},
	})))
	n.cell.firstStart.Do(func() { require.NoError(n.cell.world.T(), s.StartNewCluster()) })
	n.groups = append(n.groups, s.Node, s.Leases.Node())
	return s
}

func serverPropose(n *node) call { return withOrder(startServer(n).Propose) }

func groupPropose(n *node) call {
	group := must(startServer(n).StartGroup(raft.Config{Group: "shard", Voters: voters, StateMachine: constantMachine{}}))
	n.groups = append(n.groups, group)
	return withOrder(group.Propose)
}
