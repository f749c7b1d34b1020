package raft

import (
	"context"
	"errors"

	"github.com/parley-go/parley/raft/internal/peer"
)

// The storages of package server keep a group from beginning a second time. They implement these interfaces.
type (
	// A restoreGuard has core.Config.RestoreObstacle.
	restoreGuard interface{ RestoreObstacle() string }
	// A dataQuerier gets replica.askForData before the node starts.
	dataQuerier interface {
		SetDataQuery(ask func(ctx context.Context, node, group string) (hasData, onlyBackup bool, err error))
	}
)

// askForData asks a node whether it has committed data of a group, and whether that is only a restored
// backup. A node that does not run the group has none. Neither node has to be a member.
func (r *replica) askForData(ctx context.Context, node, group string) (hasData, onlyBackup bool, err error) {
	report, err := r.reportOfGroup(ctx, node, group)
	return report.Group != 0 || report.Applied > 0, report.Group == 0 && report.Applied >= skippedIndexes, err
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
	case errors.As(err, new(*peer.RemoteError)) && errors.Is(err, ErrNotLeader):
		return peer.Report{}, nil
	case err == nil && report.Level == 0:
		return report, errors.New("raft: the release of the node is too old to report its data")
	}
	return report, err
}
