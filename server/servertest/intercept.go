package servertest

import (
	"context"
	"errors"
	"sync"

	"github.com/parley-go/parley/internal/machine"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/server"
	"github.com/parley-go/parley/transport/sim"
)

// An interceptor stands between the service and the servers that one process starts. It is safe for
// concurrent use.
type interceptor struct {
	machine *sim.Transport
	checker *checker
	history *history

	mu       sync.Mutex
	replicas map[*server.Server]*replica
}

func intercept(t *sim.Transport, checker *checker, history *history) *interceptor {
	i := &interceptor{machine: t, checker: checker, history: history, replicas: map[*server.Server]*replica{}}
	machine.Of(t).Interceptor = i
	return i
}

// Intercept is called by server.Start.
func (i *interceptor) Intercept(s *server.Server, m raft.StateMachine, propose proposeFunc) (raft.StateMachine, proposeFunc) {
	r := newReplica(m, i.machine, i.checker, i.history)
	r.propose = propose
	if _, r.durable = m.(raft.DurableStateMachine); r.durable {
		r.last = unknownIndex
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	i.replicas[s] = r
	return withMethodsOf(m, r), func(ctx context.Context, command []byte) ([]byte, error) {
		if r.node.Load() == nil { // a service may need an answer to start
			return propose(ctx, command)
		}
		return i.checker.answers.propose(ctx, command, propose)
	}
}

// watch begins the checks of the server that the service has returned.
func (i *interceptor) watch(node Node) (*replica, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	r := i.replicas[node.Server]
	if r == nil {
		return nil, errors.New("servertest: Node.Server was not started with the Config.Machine of the test")
	}
	if r.durable {
		i.checker.log.omit("The snapshots of a DurableStateMachine may contain its saved index, so the test compares states only at the end. " +
			"It does compare results, and calls Check.")
	}
	r.node.Store(&node)
	return r, nil
}

// The methods that the optional interfaces add to a raft.StateMachine.
type (
	querier interface {
		Query(ctx context.Context, query []byte) ([]byte, error)
	}
	durable interface {
		Applied() (uint64, error)
		Result(index uint64) ([]byte, error)
		Checkpoint(index uint64) error
	}
)

// withMethodsOf returns r with the optional methods that m has, because a raft.Node looks for them.
func withMethodsOf(m raft.StateMachine, r *replica) raft.StateMachine {
	q, isQuerier := m.(raft.Querier)
	d, isDurable := m.(raft.DurableStateMachine)
	switch {
	case isQuerier && isDurable:
		return struct {
			raft.StateMachine
			querier
			durable
		}{r, q, d}
	case isQuerier:
		return struct {
			raft.StateMachine
			querier
		}{r, q}
	case isDurable:
		return struct {
			raft.StateMachine
			durable
		}{r, d}
	}
	return r
}
