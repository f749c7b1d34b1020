package raft

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/parley-go/parley/internal/raftguard"
	"github.com/parley-go/parley/raft/internal/peer"
	"github.com/parley-go/parley/raft/internal/snapshot"
)

// Package server keeps a group from beginning a second time, through the interfaces of package raftguard.

// watchIfEmpty tells the guard of the host of a node that has not started yet.
func (h *Host) watchIfEmpty(n *Node) {
	if h.guard == nil {
		return
	}
	if describeData(n.local.reportProgress()) != raftguard.Committed {
		n.watch = h.guard.WatchEmptyGroup(n.config.Group)
	}
}

// isNewGroup returns Status.NewGroup.
func (n *Node) isNewGroup() bool {
	if n.watch.IsNew == nil {
		return false
	}
	v := n.local.view()
	isNew, _ := n.watch.IsNew()
	return isNew && v.commit == 0 && v.ended == nil
}

// awaitNewGroup waits until Status.NewGroup is decided, so that a probe can read it after a failed check.
func (n *Node) awaitNewGroup(ctx context.Context) {
	if n.watch.IsNew == nil {
		return
	}
	_ = n.local.poll(ctx, "", func(view) bool { // the check sees the end of ctx
		_, decided := n.watch.IsNew()
		return decided
	})
}

// unlessNewGroup returns the result of a check, or nil for a group with Status.NewGroup.
func (n *Node) unlessNewGroup(ctx context.Context, check func() error) error {
	n.awaitNewGroup(ctx)
	if n.isNewGroup() {
		return nil
	}
	return check()
}

// checkGrowth refuses a membership with other nodes if the guard keeps this node alone.
func (n *Node) checkGrowth(m Membership) error {
	guard, ok := n.config.Storage.(raftguard.BuiltInStorage)
	others := without(slices.Concat(m.Voters, m.Learners), n.local.name)
	if !ok || len(others) == 0 {
		return nil
	}
	if obstacle := guard.GrowthObstacle(); obstacle != "" {
		return fmt.Errorf("%w: %s", ErrMembership, obstacle)
	}
	return nil
}

// releaseGuards is called when the node no longer uses its storage.
func (n *Node) releaseGuards() {
	if n.watch.Stop != nil {
		n.watch.Stop(describeData(n.local.reportProgress()))
	}
	if owned, ok := n.config.Storage.(raftguard.AddedStorage); ok {
		owned.NodeClosed()
	}
}

// missingGroupError answers a request for a group that the host does not run. A request for a report also
// gets ErrBusy if there is a log of the group, because the program may be about to start it.
func (h *Host) missingGroupError(q *peer.Request) error {
	err := fmt.Errorf("%w: %w: no node of group %q", ErrDropped, ErrNotLeader, q.Group)
	if q.Op == peer.OpReport && h.guard != nil && h.guard.HasLog(string(q.Group)) {
		return closedLogError{err}
	}
	return err
}

// A closedLogError matches ErrBusy, whose text would mislead.
type closedLogError struct{ error }

func (e closedLogError) Unwrap() []error  { return []error{e.error, ErrBusy} }
func (e closedLogError) IsOutcomeOfCall() {}

// askForData is raftguard.Queries.Data.
func (r *replica) askForData(ctx context.Context, node, group string) raftguard.Data {
	if node == r.name {
		if n := r.host.group([]byte(group)); n != nil {
			return describeData(n.local.reportProgress())
		}
		return raftguard.NoLog
	}
	requests := peer.Requester{Transport: r.config.Transport, Group: group, Closed: r.requestContext}
	report, err := requests.Report(ctx, r.target(node))
	switch {
	case errors.Is(err, ErrBusy):
		return raftguard.ClosedLog
	case errors.As(err, new(*peer.RemoteError)) && errors.Is(err, ErrNotLeader):
		return raftguard.NoLog
	case err != nil:
		return raftguard.Unknown
	}
	return describeData(report)
}

func describeData(r peer.Report) raftguard.Data {
	switch {
	case r.Group == 0 && r.Applied == 0:
		return raftguard.EmptyLog
	case r.Group == 0 && r.Applied >= snapshot.SkippedIndexes:
		return raftguard.OnlyBackup
	}
	return raftguard.Committed
}
