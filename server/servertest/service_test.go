package servertest_test

import (
	"context"
	"encoding/json"
	"io"
	"maps"
	"slices"
	"sync"
	"testing"

	"go.uber.org/goleak"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/server"
	"github.com/parley-go/parley/server/servertest"
	"github.com/parley-go/parley/transport/sim"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A keySet is a state machine that counts how often each key was written.
type keySet struct {
	mu     sync.Mutex
	counts map[string]int
}

func newKeySet() *keySet { return &keySet{counts: map[string]int{}} }

func (s *keySet) Apply(commands []raft.Command) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range commands {
		s.counts[string(c.Data)]++
	}
	return nil
}

func (s *keySet) Snapshot() (func(io.Writer) error, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	counts := maps.Clone(s.counts)
	return func(w io.Writer) error { return json.NewEncoder(w).Encode(counts) }, nil
}

func (s *keySet) Restore(r io.Reader) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.counts)
	return json.NewDecoder(r).Decode(&s.counts)
}

// has returns false also for a key that was applied twice.
func (s *keySet) has(key string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.counts[key] == 1
}

// startNode starts a node. A lone first voter brings data from before the first start, as a service
// does that adopts Raft.
func startNode(config server.Config) (servertest.Node, error) {
	keys := newKeySet()
	if slices.Equal(config.Voters, []string{config.Name}) {
		keys.counts["old"] = 1
	}
	return startKeySet(config, keys)
}

func startKeySet(config server.Config, keys *keySet) (servertest.Node, error) {
	node, err := startWith(config, keys)
	return withKeys(node, keys), err
}

func withKeys(node servertest.Node, keys *keySet) servertest.Node {
	s := node.Server
	node.Write = func(ctx context.Context, key string) error {
		_, err := s.Propose(ctx, []byte(key))
		return err
	}
	node.Read = func(ctx context.Context, key string) (bool, error) {
		err := s.Node.Barrier(ctx)
		return keys.has(key), err
	}
	return node
}

// startWith returns a Node that lacks Write and Read.
func startWith(config server.Config, machine raft.StateMachine) (servertest.Node, error) {
	config.Raft.StateMachine = machine
	s, err := server.Start(config)
	if err != nil {
		return servertest.Node{}, err
	}
	access := admin.Config{Authorize: admin.Token("secret")} // as in a main function
	page, err := admin.New(access, admin.Raft("state", s.Node), admin.Leases("lease", s.Leases),
		admin.Gossip("members", s.Cluster), admin.Transport("network", s.Transport))
	return servertest.Node{Server: s, Admin: page}, err
}

func TestServiceKeepsTheRules(t *testing.T) {
	sim.Seeds(t, 1, func(t *testing.T, seed uint64) { servertest.RunForLibrary(t, seed, startNode) })
}
