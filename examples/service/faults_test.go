package main

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/raft/rafttest"
	"github.com/parley-go/parley/server"
	"github.com/parley-go/parley/server/servertest"
	"github.com/parley-go/parley/transport/sim"
)

// To search longer, run: SIM_SEEDS=1000 go test -run Faults -timeout 1h
func TestStockSurvivesFaults(t *testing.T) {
	sim.Seeds(t, 2, func(t *testing.T, seed uint64) {
		var answers sync.Map // of all nodes, by delivery
		servertest.Run(t, seed, func(config server.Config) (servertest.Node, error) { return startTestNode(config, &answers) })
	})
}

func TestStockIsAStateMachine(t *testing.T) {
	encoded := func(r *rand.Rand) []byte {
		data, _ := json.Marshal(randomCommand(r))
		return data
	}
	sim.Seeds(t, 3, rafttest.Machine[*stock]{New: func() *stock { return &stock{} }, Command: encoded, Check: audit}.Run)
}

func startTestNode(config server.Config, answers *sync.Map) (servertest.Node, error) {
	state := &stock{}
	config.Raft.StateMachine, config.Raft.CheckCommand = state, checkCommand
	s, err := server.Start(config)
	if err != nil {
		return servertest.Node{}, err
	}
	page, err := admin.New(admin.Config{}, admin.Raft("state", s.Node), admin.Leases("lease", s.Leases),
		admin.Gossip("members", s.Cluster), admin.Transport("network", s.Transport))
	shop := &api{server: s, stock: state, proposer: s}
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
		c := randomCommand(r)
		answer, err := shop.propose(ctx, c)
		if err != nil || answer.Refused != "" || c.Slot == 0 {
			return nil // a request may fail
		}
		if first, repeated := answers.LoadOrStore(c.Slot, answer); repeated {
			return fmt.Errorf("a repeated delivery gets the answer %v after %v", answer, first)
		}
		return nil
	}
	return servertest.Node{Server: s, Admin: page, Write: write, Read: read, Do: do, Check: func() error { return audit(state) }}, err
}

func randomCommand(r *rand.Rand) command {
	if r.IntN(4) == 0 { // lets the state grow
		return command{Item: fmt.Sprintf("%0100d", r.Uint64()), Change: 1}
	}
	return command{Item: "tea", Change: 2*r.Int64N(4) - 3, Slot: r.Int64N(2) * time.Now().Unix()}
}

func audit(s *stock) error {
	if count := s.count("tea"); count < 0 {
		return fmt.Errorf("the count of tea is %d", count)
	}
	return nil
}
