package recovery

import (
	"context"

	"github.com/parley-go/parley/gossip"
)

// gossipReady waits until the node has joined, and then needs a quorum.
func gossipReady(n *node) call {
	config := gossip.Config{Transport: n.listen(), Seeds: voters, Logger: quiet}
	cluster := closeAtStop(n, must(gossip.Start(config)))
	return func(ctx context.Context, _ int) error {
		if err := cluster.Ready(ctx); err != nil {
			return err
		}
		return cluster.CheckReady(ctx)
	}
}
