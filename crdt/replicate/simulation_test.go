package replicate_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

type counters = *crdt.ORMap[string, *crdt.PNCounter]

type simulation struct {
	*cluster[counters]
	random  *rand.Rand
	backups map[string]*raft.MemoryStorage
	want    map[string]int64

	hasHiddenRestore bool
}

func TestSimulationEndsWithEqualBytesAndExactCounts(t *testing.T) {
	sim.Seeds(t, 9, func(t *testing.T, seed uint64) {
		network := sim.Config{Seed: seed, Faults: sim.Faults{Drop: float64(seed%4) * 0.04, Duplicate: 0.02, Reorder: 0.05}}
		if seed%5 == 0 {
			network.Uneven = &sim.Uneven{}
		}
		runCluster(t, network, crdt.NewORMap[string, *crdt.PNCounter], func(c *cluster[counters]) {
			s := simulation{c, c.Rand("test"), map[string]*raft.MemoryStorage{}, map[string]int64{}, false}
			c.config.HistoryBytes = []int{1 << 10, 4 << 10, 1 << 20}[seed%3]
			c.config.Peers = []string{"a", "b", "c", "d"}[:3+s.random.IntN(2)]
			for _, node := range c.config.Peers {
				c.disks[node], s.backups[node] = raft.NewMemoryStorage(), raft.NewMemoryStorage()
			}
			c.start(c.config.Peers...)
			for range 150 {
				s.step()
				c.sleep(time.Duration(s.random.ExpFloat64() * float64(100*time.Millisecond)))
			}
			s.checkEnd()
		})
	})
}

func (s *simulation) anyNode() string { return s.config.Peers[s.random.IntN(len(s.config.Peers))] }

func (s *simulation) add(node, name string, n int64) {
	s.NoError(s.nodes[node].Update(s.ctx, name, func(m counters) {
		m.Update("n", func(c *crdt.PNCounter) { c.Add(n) })
	}))
}

func (s *simulation) step() {
	switch node, n := s.anyNode(), s.random.IntN(100); {
	case n < 60:
		name, amount := fmt.Sprint(s.random.IntN(1+s.random.IntN(6))), s.random.Int64N(1000)-300
		s.add(node, name, amount)
		s.want[name] += amount
	case n < 70:
		s.add(node, "unstable", 1)
	case n < 73:
		s.NoError(s.nodes[node].Update(s.ctx, "unstable", func(m counters) { m.Remove("n") }))
	case n < 76:
		s.NoError(s.nodes[node].Delete(s.ctx, "unstable"))
	case n < 79:
		split := 1 + s.random.IntN(len(s.config.Peers)-1)
		s.Partition(s.config.Peers[:split], s.config.Peers[split:])
	case n < 81:
		if other := s.anyNode(); other != node {
			s.Cut(node, other)
		}
	case n < 87:
		s.Heal()
	case n < 92:
		s.backups[node] = s.disks[node].(*raft.MemoryStorage).Clone()
	case n < 95:
		s.crash(node)
		s.start(node)
	default:
		s.replaceDisk(node)
	}
}

// replaceDisk restarts a node with an empty or old disk. No update may be lost, because the node
// waits for its peers before, and node a keeps its disk.
func (s *simulation) replaceDisk(node string) {
	if node == "a" || s.nodes[node].Wait(s.within(3*time.Second), len(s.config.Peers)-1) != nil {
		return
	}
	s.crash(node)
	s.disks[node] = raft.NewMemoryStorage()
	if s.random.IntN(3) > 0 {
		s.config.Restored = s.random.IntN(2) == 0
		s.hasHiddenRestore = s.hasHiddenRestore || !s.config.Restored
		s.disks[node] = s.backups[node].Clone()
	}
	s.start(node)
	s.config.Restored = false
}

// checkEnd allows too little time for the routine comparisons to hide a fault of the cursors.
func (s *simulation) checkEnd() {
	s.endNetworkFaults()
	s.sleep(20 * time.Second)
	s.requireEqualBytes("a", s.config.Peers[1:]...)
	for name, want := range s.want {
		s.NoError(s.nodes["a"].View(s.ctx, name, func(m counters) {
			n, _ := m.Get("n")
			s.Equal(want, n.Value(), name)
			s.NoError(m.Err())
		}))
	}
	for _, node := range s.nodes {
		s.True(node.Status().Ready)
		s.Empty(node.Status().Undecodable)
		s.True(s.hasHiddenRestore || node.Stats().OldStorages == 0)
	}
}
