package ring

import (
	"iter"
	"slices"

	"github.com/parley-go/parley/internal/opaque"
)

// A Snapshot is one state of a [Ring] and never changes. Use it if several look-ups
// have to agree, and to compare the ring before and after a change with [Diff].
// Taking a snapshot is free; it keeps its memory for as long as you hold it. All
// methods are safe for concurrent use.
type Snapshot struct {
	OpaqueSnapshot opaque.Field // always nil; makes an encoder fail that would lose the state

	noJSON
	version      uint64
	virtualNodes int
	totalWeight  int      // sum of the nodes' weights
	nodes        []Node   // sorted by name, with weights filled in
	names        []string // of nodes
	nodeZones    []int    // the number of each node's zone
	zoneCount    int

	points      []uint64 // sorted; see build.go
	buckets     []uint32 // where to look in points; see bucketSort
	bucketShift int
}

// Snapshot returns s itself, so that a Snapshot is a [Snapshotter] like a Ring.
func (s *Snapshot) Snapshot() *Snapshot { return s }

// Version returns the number of the state: [New] makes version 1, and every change
// adds 1. Versions of different rings, or of different processes, say nothing about
// each other.
func (s *Snapshot) Version() uint64 { return s.version }

// VirtualNodes returns the Config.VirtualNodes of the ring, with its default filled in.
func (s *Snapshot) VirtualNodes() int { return s.virtualNodes }

// Len returns the number of nodes.
func (s *Snapshot) Len() int { return len(s.nodes) }

// Nodes yields the nodes sorted by name. Nodes without a Weight have the default, 1.
func (s *Snapshot) Nodes() iter.Seq[Node] { return slices.Values(s.nodes) }

// Node returns the node with the given name.
func (s *Snapshot) Node(name string) (n Node, ok bool) {
	i, ok := slices.BinarySearch(s.names, name)
	if !ok {
		return Node{}, false
	}
	return s.nodes[i], true
}

// Shares yields the nodes sorted by name, each with the share of all hashes that it
// owns, from 0 to 1.
func (s *Snapshot) Shares() iter.Seq2[string, float64] {
	return func(yield func(string, float64) bool) {
		shares := make([]float64, len(s.nodes))
		for i, p := range s.points {
			previous := s.points[(i+len(s.points)-1)%len(s.points)]
			// The gap between two points is shared half and half. Only the first
			// gap, which closes the ring, can be a full turn of 2^64; it is then
			// stored as 0.
			gap := float64(p&positionMask - previous&positionMask)
			if i == 0 && gap == 0 {
				gap = 1 << 64
			}
			shares[previous&nodeMask] += gap / (1 << 65)
			shares[p&nodeMask] += gap / (1 << 65)
		}
		for i, share := range shares {
			if !yield(s.names[i], share) {
				return
			}
		}
	}
}
