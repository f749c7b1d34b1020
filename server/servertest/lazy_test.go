package servertest_test

import (
	"context"
	"slices"
	"time"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/server"
	"github.com/parley-go/parley/server/servertest"
)

// A lazySet has an expired item for a while. No read sees the item, but a snapshot does.
type lazySet struct{ *keySet }

func (s lazySet) Apply(commands []raft.Command) error {
	if slices.ContainsFunc(commands, func(c raft.Command) bool { return string(c.Data) == "key5" }) {
		s.mu.Lock()
		s.counts["expired"] = 1
		s.mu.Unlock()
	}
	return s.keySet.Apply(commands)
}

// sweep deletes the expired item at a time that each node chooses for itself.
func (s lazySet) sweep(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(3 * time.Second):
		}
		s.mu.Lock()
		delete(s.counts, "expired")
		s.mu.Unlock()
	}
}

func startLazy(config server.Config) (servertest.Node, error) {
	state := lazySet{newKeySet()}
	node, err := startWith(config, state)
	if err == nil {
		node.Server.Go(state.sweep)
	}
	return withKeys(node, state.keySet), err
}
