package raft

import (
	"context"
	"errors"
	"fmt"

	"github.com/parley-go/parley/raft/internal/peer"
	"github.com/parley-go/parley/transport"
)

// The storages of package server keep a group from beginning a second time. They implement these interfaces.
type (
	// A restoreGuard has core.Config.RestoreObstacle.
	restoreGuard interface{ RestoreObstacle() string }
	// A dataQuerier gets replica.askForData before the node starts.
	dataQuerier interface {
		SetDataQuery(ask func(ctx context.Context, node, group string) (hasData, onlyBackup bool, err error))
	}
	// An ownedStorage ends with its node.
	ownedStorage interface{ NodeClosed() }
)

// A hostGuard is the HostConfig.Transport of package server, which looks after all groups of its host.
type hostGuard interface {
	// Unguarded returns the transport to use.
	Unguarded() transport.Transport
	// HasLog reports whether the disk may have data of a group that the host does not run.
	HasLog(group string) bool
	// WatchEmptyGroup is called for a node that starts without data, or with only a backup. isNew returns
	// Status.NewGroup, which may be undecided for a moment after the start. stop is called when the node
	// closes, possibly more than once.
	WatchEmptyGroup(group string) (isNew func() (isNew, decided bool), stop func(hasData bool))
}

// A groupWatch has the results of hostGuard.WatchEmptyGroup, or else nil.
type groupWatch struct {
	isNew func() (isNew, decided bool)
	stop  func(hasData bool)
}

// watchIfEmpty tells the guard of the host of a node that has not started yet.
func (h *Host) watchIfEmpty(n *Node) {
	if h.guard == nil {
		return
	}
	if hasData, onlyBackup := describeData(n.local.reportProgress()); !hasData || onlyBackup {
		n.watch.isNew, n.watch.stop = h.guard.WatchEmptyGroup(n.config.Group)
	}
}

// isNewGroup returns Status.NewGroup.
func (n *Node) isNewGroup() bool {
	if n.watch.isNew == nil {
		return false
	}
	v := n.local.view()
	isNew, _ := n.watch.isNew()
	return isNew && v.commit == 0 && v.ended == nil
}

// awaitNewGroup waits until Status.NewGroup is decided, so that a probe can read it after a failed check.
func (n *Node) awaitNewGroup(ctx context.Context) {
	if n.watch.isNew == nil {
		return
	}
	_ = n.local.poll(ctx, "", func(view) bool { // the check sees the end of ctx
		_, decided := n.watch.isNew()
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

// releaseGuards is called when the node no longer uses its storage.
func (n *Node) releaseGuards() {
	if n.watch.stop != nil {
		hasData, onlyBackup := describeData(n.local.reportProgress())
		n.watch.stop(hasData && !onlyBackup)
	}
	if owned, ok := n.config.Storage.(ownedStorage); ok {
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

func (e closedLogError) Unwrap() []error { return []error{e.error, ErrBusy} }

// askForData asks a node whether it has committed data of a group, and whether that is only a restored
// backup. A node that does not run the group has none, but the error matches ErrBusy if it has a log of
// the group. Neither node has to be a member.
func (r *replica) askForData(ctx context.Context, node, group string) (hasData, onlyBackup bool, err error) {
	report, err := r.reportOfGroup(ctx, node, group)
	hasData, onlyBackup = describeData(report)
	return hasData, onlyBackup, err
}

func describeData(r peer.Report) (hasData, onlyBackup bool) {
	return r.Group != 0 || r.Applied > 0, r.Group == 0 && r.Applied >= skippedIndexes
}

// reportOfGroup returns an empty report if the node answers that it does not run the group.
func (r *replica) reportOfGroup(ctx context.Context, node, group string) (peer.Report, error) {
	if node == r.name {
		if n := r.host.group([]byte(group)); n != nil {
			return n.local.reportProgress(), nil
		}
		return peer.Report{}, nil
	}
	requests := peer.Requester{Transport: r.config.Transport, Group: group, Closed: r.requestContext}
	report, err := requests.Report(ctx, r.target(node))
	switch {
	case errors.As(err, new(*peer.RemoteError)) && errors.Is(err, ErrNotLeader) && !errors.Is(err, ErrBusy):
		return peer.Report{}, nil
	case err == nil && report.Level == 0:
		return report, errors.New("raft: the release of the node is too old to report its data")
	}
	return report, err
}
