// Command elections shows why a leader needs more than an election.
//
// Node c leads three nodes, and writes to a store. Then the network partitions, but all nodes still
// reach the store. A node cannot tell whether another one has failed or is disconnected. So with the
// classic algorithms, bully and ring, each side has a leader (split brain). A lease needs a majority,
// and expires before the next one begins. It also has a fencing token, with which the store can reject
// late writes.
//
//	go -C examples run ./elections
package main

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/parley-go/parley/examples/internal/cli"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/lease"
	"github.com/parley-go/parley/transport"
)

const help = `elections shows why a leader needs more than an election. It takes no arguments.`

func main() { cli.MainWithoutArguments("elections", help, run) }

var nodes = []string{"a", "b", "c"}

// An algorithm handles a message that proposes a candidate, and reports whether self has won. propose
// sends such a message to another node, and reports whether that node has answered.
type algorithm func(self, candidate string, propose func(to, candidate string) bool) (won bool)

// bully is from Garcia-Molina (1982). A node asks all higher nodes, and wins if none of them answers.
func bully(self, _ string, propose func(to, candidate string) bool) bool {
	won := true
	for _, node := range nodes {
		if node > self && propose(node, self) {
			won = false // the higher node continues the election
		}
	}
	return won
}

// ring is from Chang and Roberts (1979). Each node passes the highest name to the next node that
// answers. A node wins if its own name comes back.
func ring(self, candidate string, propose func(to, candidate string) bool) bool {
	if candidate == self {
		return true
	}
	next := slices.Index(nodes, self) + 1
	for _, node := range slices.Concat(nodes[next:], nodes[:next]) {
		if propose(node, max(self, candidate)) {
			break
		}
	}
	return false
}

// run runs a node that starts an election when its leader does not answer.
func (elect algorithm) run(ctx context.Context, t transport.Transport, s *store) error {
	inbox := make(chan string, 100)
	defer t.Serve("election", func(_ context.Context, _ string, message []byte) ([]byte, error) {
		select {
		case inbox <- string(message):
		default: // the inbox is full, and the message is lost
		}
		return nil, nil
	})()
	send := func(to, message string) bool {
		_, err := t.Call(ctx, to, "election", []byte(message))
		return !errors.Is(err, transport.ErrUnreachable)
	}
	propose := func(to, candidate string) bool { return send(to, "candidate "+candidate) }
	self, leader, tick := t.Local(), "c", time.Tick(10*time.Millisecond)
	for ctx.Err() == nil {
		won := false
		select {
		case <-tick:
			if leader == self {
				s.write(self, 0)
			} else if !send(leader, "ping") {
				won = elect(self, "", propose)
			}
		case message := <-inbox:
			if kind, node, _ := strings.Cut(message, " "); kind == "candidate" {
				won = elect(self, node, propose)
			} else if kind == "elected" {
				leader = node
			}
		}
		if won {
			for _, node := range nodes {
				send(node, "elected "+self)
			}
		}
	}
	return nil
}

// runLease runs a node that writes while it has the lease.
func runLease(ctx context.Context, t transport.Transport, s *store) error {
	host, err := raft.NewHost(raft.HostConfig{Transport: t})
	if err != nil {
		return err
	}
	defer func() { _ = host.Close() }()
	leases, err := lease.Start(host, lease.Config{Storage: raft.NewMemoryStorage(), Voters: nodes, TTL: time.Second})
	if err != nil {
		return err
	}
	defer func() { _ = leases.Close() }()
	for t.Local() != "c" && !s.split.Load() && ctx.Err() == nil { // let c be the first leader
		time.Sleep(10 * time.Millisecond)
	}
	return leases.Lead(ctx, "writer", func(ctx context.Context, token lease.Token) error {
		for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
			s.write(t.Local(), token)
		}
		return nil
	})
}
