package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/parley-go/parley/raft"
)

// Three empty nodes that name each other as the Voters of a shard begin it, even if it had keys on their
// earlier disks. So the shards get no Voters from a flag, and follow this rule instead:
//
//   - The first list of the nodes has a mark. Only an operator starts the group "state", so that happens once.
//   - A node gives a shard its Voters only while the list has the mark.
//   - The leader of "state" removes the mark when each shard has had a leader. The API opens only after that.
//
// So a shard can begin only before the first key is written, and a crash at any step only delays the start.

// newMark begins the list of the nodes in a new cluster.
const newMark = "new cluster: "

// parseNodes returns the names in a list of the nodes, and whether it has the mark.
func parseNodes(list string) (names []string, isNew bool) {
	list, isNew = strings.CutPrefix(list, newMark)
	return strings.Split(list, ","), isNew
}

// readNodes returns the list of the nodes, or "" if it is not known yet. The list can be old, unless it has
// the mark: a node that catches up passes that list again, long after the first start.
func (n *node) readNodes(ctx context.Context) string {
	list := n.state.get(nodesKey)
	if !strings.HasPrefix(list, newMark) {
		return list
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	if n.server.Node.Barrier(ctx) != nil { // the status of the group says why
		return ""
	}
	return n.state.get(nodesKey)
}

// awaitShards returns nil when the leader of each shard has answered.
func (n *node) awaitShards(ctx context.Context, nodes []string) error {
	owners, err := place(nodes)
	if err != nil {
		return err
	}
	for i := range owners {
		client, err := raft.Connect(n.server.Transport, owners[i]...)
		if err != nil {
			return err
		}
		if _, err := client.Group(groupName(i)).Query(ctx, nil); err != nil {
			return fmt.Errorf("%s needs all of %q for its first start: %w", groupName(i), owners[i], err)
		}
	}
	return nil
}
