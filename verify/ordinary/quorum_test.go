package ordinary

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/ring"
)

func TestQuorumThroughRoutineOperations(t *testing.T) {
	forSeeds(t, 10, func(_ *testing.T, w world) {
		s := &stores{
			world:    w,
			siblings: oneOf(w.random, true, false),
			lifetime: oneOf(w.random, time.Minute, time.Hour),
			disks:    map[string]*quorum.Memory{},
			model:    map[string]value{},
			nodes:    map[string]storeNode{},
		}
		w.note("Siblings: %t, TombstoneLifetime %v", s.siblings, s.lifetime)
		// The probes speak only for the members. A client dials a restarted member after its own pause.
		operate(w, s, maxBackoff)
	})
}

// stores is a cluster of quorum.Store or of quorum.Siblings.
type stores struct {
	world
	siblings bool
	lifetime time.Duration // of tombstones
	disks    map[string]*quorum.Memory
	epoch    uint64
	model    map[string]value

	mu    sync.Mutex
	nodes map[string]storeNode
}

// A value without a text is deleted, and one without a deadline stays.
type value struct {
	text     string
	deadline time.Time
}

// at returns the list of values that a read finds at a time.
func (v value) at(now time.Time) string {
	if v.deadline.IsZero() || now.Before(v.deadline) {
		return "[" + v.text + "]"
	}
	return "[]"
}

// A storeNode is a *quorum.Store or a *quorum.Siblings.
type storeNode interface {
	Ready(context.Context) error
	Reconfigure(context.Context, quorum.Epoch) error
	Close() error
}

func (s *stores) node(name string) storeNode {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.nodes[name]
}

func (s *stores) start(name string, members []string) process {
	if s.disks[name] == nil || !slices.Contains(members, name) {
		s.disks[name] = quorum.NewMemory()
	}
	return s.startWith(name, members, s.disks[name])
}

func (s *stores) startWith(name string, members []string, storage quorum.Storage) process {
	machine := s.Join(name)
	network := listen(machine)
	config := quorum.Config{
		Transport: network, Ring: must(ring.New(ring.Config{}, ringNodes(members)...)),
		Storage: storage, TombstoneLifetime: s.lifetime,
	}
	var node storeNode
	var part admin.Part
	if s.siblings {
		siblings := must(quorum.StartSiblings(config))
		node, part = siblings, admin.Siblings("store", siblings, nil)
	} else {
		store := must(quorum.Start(config))
		node, part = store, admin.Quorum("store", store, nil)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nodes[name] = node
	return process{
		admin: must(admin.New(admin.Config{}, part)),
		stop:  func() { closeAll(s.T(), node, network, machine) },
	}
}

func (s *stores) changeMembers(ctx context.Context, via, _ string, members []string) error {
	s.epoch++
	return s.node(via).Reconfigure(ctx, quorum.Epoch{Number: s.epoch, Nodes: ringNodes(members)})
}

func (s *stores) connect(members []string) func() {
	client := s.startWith("client", members, nil)
	ctx, cancel := context.WithTimeout(s.T().Context(), stepTimeout)
	defer cancel()
	assert.NoError(s.T(), s.node("client").Ready(ctx))
	return client.stop
}

// call reads a key, and may then change it.
func (s *stores) call(ctx context.Context, r *rand.Rand, name string) error {
	node := s.node(oneOf(r, name, name, "client"))
	key := fmt.Sprint("k", between(r, 1, 40)) // Some keys rest through several operations.
	if s.siblings {
		return s.callSiblings(ctx, r, node.(*quorum.Siblings), key)
	}
	return s.callStore(ctx, r, node.(*quorum.Store), key)
}

func (s *stores) callStore(ctx context.Context, r *rand.Rand, store *quorum.Store, key string) error {
	began := time.Now()
	got, err := store.Get(ctx, key, quorum.Read{})
	if err != nil {
		return err
	}
	s.checkRead(key, got.Siblings, began)
	next := value{text: s.Elapsed().String()}
	switch r.IntN(5) {
	case 0:
		next = value{}
		_, err = store.Delete(ctx, key, got.Version, quorum.Write{})
	case 1:
		_, err = store.Put(ctx, key, []byte(next.text), got.Version, quorum.Write{})
	case 2:
		next.deadline = began.Add(oneOf(r, 7*time.Second, time.Minute, 2*time.Hour, 40*day))
		_, err = store.PutUntil(ctx, key, []byte(next.text), next.deadline, got.Version, quorum.Write{})
	default:
		return nil
	}
	s.model[key] = next
	return err
}

func (s *stores) callSiblings(ctx context.Context, r *rand.Rand, store *quorum.Siblings, key string) error {
	got, seen, err := store.Get(ctx, key)
	if err != nil {
		return err
	}
	s.checkRead(key, got, time.Now())
	switch r.IntN(5) {
	case 0:
		delete(s.model, key)
		return store.Delete(ctx, key, seen)
	case 1, 2:
		s.model[key] = value{text: s.Elapsed().String()}
		return store.Put(ctx, key, []byte(s.model[key].text), seen)
	}
	return nil
}

// checkRead accepts both results for a value that has expired during the read.
func (s *stores) checkRead(key string, got [][]byte, began time.Time) {
	want := []string{s.model[key].at(began), s.model[key].at(time.Now())}
	assert.Contains(s.T(), want, fmt.Sprintf("%s", got), "%s at %v", key, s.Elapsed())
}

func ringNodes(names []string) (nodes []ring.Node) {
	for _, name := range names {
		nodes = append(nodes, ring.Node{Name: name})
	}
	return nodes
}
