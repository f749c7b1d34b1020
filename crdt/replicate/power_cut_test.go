package replicate_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/crdt/replicate"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

// powerCuts is a simulation in which a crash loses all that the slow disks have not saved, while
// calls overlap and the lists of peers change. The set "user" only grows. The set "guest" is merged
// into it and deleted. Each element is added once.
type powerCuts struct {
	sets
	random *rand.Rand
	calls  sync.WaitGroup

	mu            sync.Mutex
	isOff         map[*replicate.Store[set]]bool
	kept, deleted []string // the elements that "user" must have, and that "guest" must not have
}

func TestSimulationKeepsAcknowledgedChangesThroughPowerCuts(t *testing.T) {
	sim.Seeds(t, 4, func(t *testing.T, seed uint64) {
		network := sim.Config{Seed: seed, Faults: sim.Faults{Drop: float64(seed%3) * 0.05, Duplicate: 0.03, Reorder: 0.1}}
		runCluster(t, network, crdt.NewORSet[string], func(c *cluster[set]) {
			s := &powerCuts{sets: sets{c}, random: c.Rand("test"), isOff: map[*replicate.Store[set]]bool{}}
			c.config.HistoryBytes = []int{1 << 10, 1 << 20}[seed%2]
			for _, node := range c.config.Peers {
				s.setDisk(node, raft.NewMemoryStorage())
			}
			c.start(c.config.Peers...)
			for i := range 120 {
				s.step(fmt.Sprint(i))
				c.sleep(time.Duration(s.random.ExpFloat64() * float64(20*time.Millisecond)))
			}
			s.calls.Wait()
			s.loseDiskAfterWait()
			s.checkEnd()
		})
	})
}

func (s *powerCuts) setDisk(node string, content *raft.MemoryStorage) {
	delay := 5 * time.Millisecond << s.random.IntN(5)
	s.disks[node] = &slowDisk{MemoryStorage: content, delay: delay}
}

func (s *powerCuts) step(element string) {
	names, i := s.config.Peers, s.random.IntN(3)
	node := names[i]
	switch store, n := s.nodes[node], s.random.IntN(100); {
	case n < 50:
		s.calls.Go(func() { s.note(store, store.Update(s.ctx, "user", adding(element)), &s.kept, element) })
	case n < 65:
		s.calls.Go(func() { s.note(store, store.Update(s.ctx, "guest", adding(element)), &s.kept) })
	case n < 70:
		guest := s.guestOn(store)
		merge := func(user set) { user.Merge(guest) }
		s.calls.Go(func() { s.note(store, store.Update(s.ctx, "user", merge), &s.kept, slices.Sorted(guest.All())...) })
	case n < 75:
		seen := slices.Sorted(s.guestOn(store).All())
		s.calls.Go(func() { s.note(store, store.Delete(s.ctx, "guest"), &s.deleted, seen...) })
	case n < 80:
		s.Cut(node, names[(i+1+s.random.IntN(2))%3])
	case n < 86:
		s.Heal()
	case n < 90:
		s.NoError(store.SetPeers(names[s.random.IntN(3):]))
	default:
		s.cutPower(node)
		s.start(node)
	}
}

// guestOn returns a copy of "guest", which is empty if the value is deleted.
func (s *powerCuts) guestOn(store *replicate.Store[set]) set {
	copied := crdt.NewORSet[string]("")
	if err := store.View(s.ctx, "guest", func(guest set) { copied.Merge(guest) }); err != nil {
		s.ErrorIs(err, replicate.ErrNotFound)
	}
	return copied
}

// note adds elements to a list, unless the power was cut before the call has returned.
func (s *powerCuts) note(store *replicate.Store[set], err error, list *[]string, elements ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.isOff[store] && assert.NoError(s.T(), err) {
		*list = append(*list, elements...)
	}
}

// cutPower stops nodes at one instant. It copies their disks first, because Close saves everything.
func (s *powerCuts) cutPower(nodes ...string) {
	s.mu.Lock()
	for _, node := range nodes {
		s.Crash(node)
		s.isOff[s.nodes[node]] = true
		s.setDisk(node, s.disks[node].(*slowDisk).Clone())
	}
	s.mu.Unlock()
	for _, node := range nodes {
		s.NoError(s.nodes[node].Close())
	}
}

// loseDiskAfterWait cuts the power of all nodes as soon as one peer has confirmed the updates of a,
// and starts a with an empty disk.
func (s *powerCuts) loseDiskAfterWait() {
	s.Heal()
	for _, node := range s.config.Peers {
		s.NoError(s.nodes[node].SetPeers(s.config.Peers))
	}
	s.add("a", "user", "last")
	s.kept = append(s.kept, "last")
	s.NoError(s.nodes["a"].Wait(s.within(2*time.Minute), 1))
	s.cutPower(s.config.Peers...)
	s.setDisk("a", raft.NewMemoryStorage())
	s.start(s.config.Peers...)
}

func (s *powerCuts) checkEnd() {
	s.endNetworkFaults()
	s.sleep(20 * time.Second)
	s.requireEqualBytes("a", "b", "c")
	s.Subset(s.elements("a", "user"), s.kept)
	for element := range s.guestOn(s.nodes["a"]).All() {
		s.NotContains(s.deleted, element)
	}
	for store := range s.isOff {
		s.Zero(store.Stats().OldStorages, "a peer had a delta that its writer had not saved")
	}
}
