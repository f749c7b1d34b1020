package servertest_test

import (
	"context"
	"testing"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/server"
	"github.com/parley-go/parley/server/servertest"
	"github.com/parley-go/parley/transport/sim"
)

// The service keeps a set of keys. newKeySet returns its state machine.
func ExampleRun() {
	start := func(config server.Config) (servertest.Node, error) {
		keys := newKeySet()
		config.Raft.StateMachine = keys
		s, err := server.Start(config)
		if err != nil {
			return servertest.Node{}, err
		}
		page, err := admin.New(admin.Config{}, admin.Raft("state", s.Node), admin.Leases("lease", s.Leases),
			admin.Gossip("members", s.Cluster), admin.Transport("network", s.Transport))
		write := func(ctx context.Context, key string) error {
			_, err := s.Propose(ctx, []byte(key))
			return err
		}
		read := func(ctx context.Context, key string) (bool, error) {
			err := s.Node.Barrier(ctx)
			return keys.has(key), err
		}
		return servertest.Node{Server: s, Admin: page, Write: write, Read: read}, err
	}
	// This is the body of your test function.
	_ = func(t *testing.T) {
		sim.Seeds(t, 3, func(t *testing.T, seed uint64) { servertest.Run(t, seed, start) })
	}
}
