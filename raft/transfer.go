package raft

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/parley-go/parley/raft/core"
)

// TransferLeadership makes another voter the leader. In the meantime, at most for an
// election timeout, calls of Propose wait. If the voter does not take over, the old
// leader continues, and the error says so.
//
// If to is empty, this node gives the leadership to a voter that keeps up. Groups on the same
// nodes choose different voters. The node then waits until it has answered the commands that
// it had accepted, at most for four election timeouts. If it is not the leader, it does
// nothing and returns nil. To stop a node, use Shutdown.
//
// With a name, call it on any node. The errors are ErrMembership if there is no such
// voter, ErrBusy if another change is in progress, ErrClosed, ErrFailed, ErrRemoved, and
// ErrUncertain. After ErrUncertain, the transfer may still happen, because ctx ended or
// the leader did not answer within four election timeouts.
func (n *Node) TransferLeadership(ctx context.Context, to string) error {
	if to != "" {
		return n.callLeader(ctx, &request{op: opTransfer, data: []byte(to)}, func() error { return n.transferAsLeader(ctx, to) })
	}
	if !n.isLeader.Load() {
		return nil
	}
	if err := n.handover.resign(ctx); err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, requestTimeout*n.config.Election)
	defer cancel()
	_ = n.handover.waitForAnswers(limited, min(n.config.Heartbeat, DefaultHeartbeat)) // the transfer has succeeded
	return nil
}

// transferAsLeader makes another voter the leader.
func (n *Node) transferAsLeader(ctx context.Context, to string) error {
	err := n.startLeaderOperation(func(now time.Duration) error { return n.core.TransferLeadership(now, to) })
	if err != nil {
		return err
	}
	return n.waitUntil(ctx, func() (bool, error) {
		c := n.core
		switch {
		case c.Leader() == to:
			return true, nil
		case c.Role() == core.Leader && c.Transferee() == "":
			return true, errNoTakeover(to)
		case c.Role() != core.Leader && c.Leader() != "":
			return true, fmt.Errorf("raft: %s became the leader instead of %s", c.Leader(), to)
		}
		return false, nil
	})
}

// replaceSlowLeader makes another voter the leader if the followers save entries faster
// than this node, whose disk may hang. It reports whether a transfer is in progress. The
// caller holds mu.
func (n *Node) replaceSlowLeader(now time.Duration) bool {
	if n.core.Transferee() != "" {
		return true
	}
	if n.core.CommitIndex() <= n.core.SavedIndex() {
		return false
	}
	voters := n.handover.successors(now)
	i := slices.IndexFunc(voters, func(p core.PeerStatus) bool { return p.Match >= n.core.CommitIndex() })
	if i < 0 || n.core.TransferLeadership(now, voters[i].ID) != nil {
		return false
	}
	n.log(slog.LevelWarn, "the storage is slow, so another node takes over", slog.String("leader", voters[i].ID))
	return true
}
