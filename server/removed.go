package server

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/parley-go/parley/raft"
)

// failIfRemoved returns a check that also fails as soon as a node that has been ready is no longer a member
// of its group. The node itself reports that only two election timeouts later, and would start slots of
// jobs in the meantime.
func failIfRemoved(node *raft.Node, check func(context.Context) error) func(context.Context) error {
	var wasReady atomic.Bool
	return func(ctx context.Context) error {
		if status := node.Status(); wasReady.Load() && !status.Membership.Contains(status.Node) {
			return fmt.Errorf("group %q: %w", status.Group, raft.ErrRemoved)
		}
		err := check(ctx)
		if err == nil {
			wasReady.Store(true)
		}
		return err
	}
}
