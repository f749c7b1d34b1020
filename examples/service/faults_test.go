package main

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/raft/rafttest"
	"github.com/parley-go/parley/server"
	"github.com/parley-go/parley/server/servertest"
	"github.com/parley-go/parley/transport/sim"
)

// To search longer, run: SIM_SEEDS=1000 go test -run Faults -timeout 1h
func TestStockSurvivesFaults(t *testing.T) {
	sim.Seeds(t, 2, func(t *testing.T, seed uint64) { servertest.Run(t, seed, startTestNode) })
}

func TestStockIsAStateMachine(t *testing.T) {
	sim.Seeds(t, 3, rafttest.Machine[*stock]{New: func() *stock { return &stock{} }, Command: randomCommand, Check: audit}.Run)
}

func startTestNode(config server.Config) (servertest.Node, error) {
	state := &stock{}
	config.Raft.StateMachine, config.Raft.CheckCommand = state, checkCommand
	s, err := server.Start(config)
	if err != nil {
		return servertest.Node{}, err
	}
	page, err := admin.New(admin.Config{}, admin.Raft("state", s.Node), admin.Leases("lease", s.Leases),
		admin.Gossip("members", s.Cluster), admin.Transport("network", s.Transport))
	shop := &api{server: s, stock: state}
	s.Go(shop.deliverRegularly)
	write := func(ctx context.Context, key string) error {
		_, err := shop.propose(ctx, command{Item: key, Change: 1})
		return err
	}
	read := func(ctx context.Context, key string) (bool, error) {
		err := s.Node.Barrier(ctx)
		return state.count(key) == 1, err
	}
	do := func(ctx context.Context, r *rand.Rand) error {
		_, _ = s.Propose(ctx, randomCommand(r)) // a request may fail
		return nil
	}
	return servertest.Node{Server: s, Admin: page, Write: write, Read: read, Do: do, Check: func() error { return audit(state) }}, err
}

func randomCommand(r *rand.Rand) []byte {
	data, _ := json.Marshal(command{Item: "tea", Change: 2*r.Int64N(4) - 3, Slot: r.Int64N(2) * r.Int64N(50)})
	return data
}

func audit(s *stock) error {
	if count := s.count("tea"); count < 0 {
		return fmt.Errorf("the count of tea is %d", count)
	}
	return nil
}
