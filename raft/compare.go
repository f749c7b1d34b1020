package raft

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/parley-go/parley/raft/internal/peer"
)

// A Comparison is the result of Node.Compare. If neither Agree nor Differ is true, it is inconclusive,
// because a member was not compared, or because only the hashes of different versions differ.
type Comparison struct {
	// Index is the entry after which the members have hashed their states. It is 0 if none has.
	Index uint64
	// Members are the voters and learners, in the order of their names.
	Members []MemberHash
	// Agree means that all members have the same hash.
	Agree bool
	// Differ means that two members with the same Config.Version have different hashes. Either their
	// states differ, or their snapshots are not deterministic. The majority can be the wrong side.
	Differ bool
}

// A MemberHash is the result of one member in a Comparison.
type MemberHash struct {
	Node string
	// Problem says why the member was not compared. The fields below are then empty.
	Problem string
	// Hash is the SHA-256 of what StateMachine.Snapshot has written, in hexadecimal.
	Hash string
	// Size is the number of bytes that it has written.
	Size int64
	// Version is Config.Version of the member.
	Version uint64
}

// Compare checks whether the replicas agree. Each member hashes what its StateMachine.Snapshot writes
// after the same entry, which is not before any command that was acknowledged when Compare was called.
// Call it on any member, while the group is idle or under load. The result has a meaning only if equal
// states give equal bytes, so Snapshot must not write a map in its random order.
//
// Compare adds no entry, saves no snapshot and compacts no log. Commands wait only while Snapshot
// returns its function. That can happen up to eight times if the load changes abruptly. A state machine
// never has two snapshots open, so Compare waits for running snapshots and for other comparisons.
// Later snapshots and backups wait for Compare, or for ten election timeouts if its node stops or crashes.
//
// Run one comparison at a time, and do not call Compare for each request. The waiting calls keep asking the
// members, so a call takes about five times as much processor time among 1,000 others as among 100.
//
// A member is not compared if it is silent for four election timeouts, has not applied the entry after
// ten, or has Config.DisableSnapshots. The same holds if its Snapshot fails,
// panics or stalls, and if no member writes any data.
//
// The errors are those of Barrier, and ErrMembership if this node is not a member. If ctx ends, the
// members stop hashing.
func (n *Node) Compare(ctx context.Context) (Comparison, error) {
	if err := n.Barrier(ctx); err != nil { // to read the latest membership and commit index
		return Comparison{}, err
	}
	v := n.local.view()
	if !v.membership.Contains(n.name) {
		return Comparison{}, fmt.Errorf("%w: node %q is not a member of the group", ErrMembership, n.name)
	}
	c := comparer{
		send: n.sendHashRequest, heartbeat: n.config.Heartbeat, election: n.config.Election, commit: v.commit,
		request: peer.HashRequest{Group: n.local.reportProgress().Group, Comparison: n.local.requests.Incarnation + n.comparisons.Add(1)},
	}
	for _, name := range sortedNames(v.membership.Voters, v.membership.Outgoing, v.membership.Learners) {
		c.members = append(c.members, &comparedMember{name: name})
	}
	return c.run(ctx)
}

// sendHashRequest sends a request to a member, which may be this node.
func (n *Node) sendHashRequest(ctx context.Context, node string, q peer.HashRequest, timeout time.Duration) (peer.HashReply, error) {
	if n.local.requests.Closed.Err() != nil {
		return peer.HashReply{}, ErrClosed
	}
	if node == n.name {
		return n.local.handleHashRequest(q), nil
	}
	to := n.local.target(node)
	to.Timeout = timeout
	return n.local.requests.Hash(ctx, to, q)
}

// newComparison draws the conclusion from the results of the members.
func newComparison(index uint64, members []MemberHash) Comparison {
	if !slices.ContainsFunc(members, func(m MemberHash) bool { return m.Size > 0 }) { // stubs would always agree
		for i, m := range members {
			members[i] = MemberHash{Node: m.Node, Problem: cmp.Or(m.Problem, "its StateMachine.Snapshot has written nothing, so it is a stub or the state is empty")}
		}
	}
	c := Comparison{Members: members, Agree: true}
	hashes := map[uint64]string{} // by version
	for _, m := range members {
		if m.Problem != "" {
			c.Agree = false
			continue
		}
		other, found := hashes[m.Version]
		c.Differ = c.Differ || found && other != m.Hash
		c.Agree = c.Agree && m.Hash == members[0].Hash
		c.Index, hashes[m.Version] = index, m.Hash
	}
	return c
}
