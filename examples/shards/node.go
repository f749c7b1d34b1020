package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/server"
)

const (
	nodesKey    = "nodes" // in the group "state": the names of the nodes in the order of their positions
	period      = 250 * time.Millisecond
	stepTimeout = 30 * time.Second // AddVoter continues in the next step if the copy takes longer
)

// A node runs the shards that the placement gives it, and reaches all others through clients.
type node struct {
	name   string
	server *server.Server
	logger *slog.Logger
	state  *store

	layout atomic.Pointer[layout] // nil until placed is closed
	placed chan struct{}
}

// A layout is what follows from one list of nodes. It does not change.
type layout struct {
	nodes   string
	isNew   bool // the shards may begin; see first_start.go
	owners  placement
	clients [shardCount]*raft.Client
	shards  [shardCount]*shard // nil for those that this node does not run
}

// A shard is this node's copy of one.
type shard struct {
	raft  *raft.Node
	store *store
}

func startNode(config server.Config) (n *node, err error) {
	n = &node{logger: cmp.Or(config.Logger, slog.Default()), state: newStore(), placed: make(chan struct{})}
	config.Raft = raft.Config{StateMachine: n.state, CheckCommand: checkCommand}
	if n.server, err = server.Start(config); err != nil {
		return nil, err
	}
	n.name = n.server.Transport.Local()
	n.server.Go(n.followNodes)
	n.repeat("the list of the nodes", n.updateNodes)
	return n, nil
}

// repeat calls step until the server stops. Each call looks at the present state, so a failure needs no cleanup.
func (n *node) repeat(subject string, step func(context.Context) error) {
	n.server.Go(func(ctx context.Context) error {
		for sleep(ctx, period) {
			limited, cancel := context.WithTimeout(ctx, stepTimeout)
			err := step(limited)
			cancel()
			if err != nil && ctx.Err() == nil {
				n.logger.Warn("a step has failed, and will be repeated", "of", subject, "error", err)
			}
		}
		return nil
	})
}

// updateNodes lets the leader of the group "state" keep the list of the nodes in line with its voters.
func (n *node) updateNodes(ctx context.Context) error {
	status, old := n.server.Node.Status(), n.state.get(nodesKey)
	if status.Role != raft.Leader || status.Applied < status.Last {
		return nil
	}
	var list string
	switch nodes, isNew := parseNodes(old); {
	case old == "":
		list = newMark + strings.Join(status.Membership.Voters, ",")
	case isNew:
		if err := n.awaitShards(ctx, nodes); err != nil {
			return err
		}
		list = strings.Join(nodes, ",")
	default:
		list = strings.Join(replaceRemoved(nodes, status.Membership.Voters), ",")
	}
	if list == old {
		return nil
	}
	_, err := n.server.Propose(ctx, put{Key: nodesKey, Value: list, If: &old}.encode())
	return err
}

// followNodes makes a new layout for each new list of nodes. An error stops the server.
func (n *node) followNodes(ctx context.Context) error {
	current := &layout{}
	for sleep(ctx, period) {
		nodes := n.readNodes(ctx)
		if nodes == "" || nodes == current.nodes {
			continue
		}
		next, err := n.nextLayout(current, nodes)
		if err != nil {
			return err
		}
		current = next
		if next.isNew {
			continue // no key may be written yet
		}
		if n.layout.Swap(next) == nil {
			close(n.placed)
		}
	}
	return nil
}

// nextLayout starts the shards that this node does not run yet.
func (n *node) nextLayout(current *layout, nodes string) (next *layout, err error) {
	names, isNew := parseNodes(nodes)
	next = &layout{nodes: nodes, isNew: isNew, shards: current.shards}
	if next.owners, err = place(names); err != nil {
		return nil, err
	}
	for i, owners := range next.owners {
		client, err := raft.Connect(n.server.Transport, owners...)
		if err != nil {
			return nil, err
		}
		next.clients[i] = client.Group(groupName(i))
		if next.shards[i] != nil || !slices.Contains(owners, n.name) {
			continue
		}
		var firstVoters []string
		if isNew {
			firstVoters = owners
		}
		if next.shards[i], err = n.startShard(i, firstVoters); err != nil {
			return nil, err
		}
	}
	return next, nil
}

// startShard starts this node's copy of a shard. Without data and without firstVoters, it waits for a leader.
func (n *node) startShard(i int, firstVoters []string) (s *shard, err error) {
	s = &shard{store: newStore()}
	s.raft, err = n.server.StartGroup(raft.Config{
		Group: groupName(i), StateMachine: s.store, CheckCommand: checkCommand, Voters: firstVoters,
	})
	if err != nil {
		return nil, err
	}
	n.repeat(groupName(i), func(ctx context.Context) error {
		if l := n.layout.Load(); l != nil {
			return steer(ctx, s.raft, l.owners[i])
		}
		return nil
	})
	return s, nil
}

// steer lets the leader of a shard take one step towards its placement. It adds before it removes, so that
// there are never fewer copies.
func steer(ctx context.Context, group *raft.Node, owners []string) error {
	status := group.Status()
	if status.Role != raft.Leader {
		return nil
	}
	for _, owner := range owners {
		if !status.Membership.IsVoter(owner) {
			return group.AddVoter(ctx, owner)
		}
	}
	for _, member := range slices.Concat(status.Membership.Voters, status.Membership.Learners) {
		if !slices.Contains(owners, member) {
			return group.Remove(ctx, member)
		}
	}
	for _, peer := range status.Peers {
		if peer.Node == owners[0] && peer.Active {
			return handOver(ctx, group, peer.Node)
		}
	}
	return nil
}

// handOver moves the leadership to a node, unless that is behind or stopping.
func handOver(ctx context.Context, group *raft.Node, to string) error {
	health, err := group.Health(ctx)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(health.Members, func(m raft.MemberHealth) bool { return m.Node == to && m.Problem == "" }) {
		return group.TransferLeadership(ctx, to)
	}
	return nil
}

// checkPlaced keeps a node unready, on its page and for the probes, until all shards have begun, and while one of
// its shards has lost all copies. The library takes a group without data for a new one, and leaves it out.
func (n *node) checkPlaced(context.Context) error {
	l := n.layout.Load()
	if l == nil {
		if nodes, isNew := parseNodes(n.state.get(nodesKey)); isNew {
			return fmt.Errorf("the shards of this new cluster have not all begun, for which all of %q must run and be members", nodes)
		}
		return errors.New(`the node has not got the list of the nodes from the group "state" yet`)
	}
	for i, s := range l.shards {
		if s != nil && s.raft.Status().NewGroup {
			return fmt.Errorf("no running node has data of %s: start its owners with their volumes, or restore it", groupName(i))
		}
	}
	return nil
}

// sleep returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
