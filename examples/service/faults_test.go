package main

import (
	"context"
	"testing"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/server"
	"github.com/parley-go/parley/server/servertest"
	"github.com/parley-go/parley/transport/sim"
)

// To search longer, run: SIM_SEEDS=1000 go test -run Faults -timeout 1h
func TestStockSurvivesFaults(t *testing.T) {
	sim.Seeds(t, 2, func(t *testing.T, seed uint64) { servertest.Run(t, seed, startTestNode) })
}

// startTestNode starts a node as serve does, on a simulated machine.
func startTestNode(config server.Config) (servertest.Node, error) {
	state := &stock{}
	config.Raft.StateMachine, config.Raft.CheckCommand = state, checkCommand
	s, err := server.Start(config)
	if err != nil {
		return servertest.Node{}, err
	}
	page, err := statusPage(s, admin.Config{})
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
	return servertest.Node{Server: s, Admin: page, Write: write, Read: read}, err
}
