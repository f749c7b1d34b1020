package ring

import (
	"math/bits"

	"github.com/parley-go/parley/internal/opaque"
)

// maglevTableSize is a prime. It is the same for any number of nodes, because changing the
// size would move almost every key.
const maglevTableSize = 65537

// Maglev assigns keys by the look-up table of Google's load balancer (Eisenbud et
// al., NSDI 2016, section 3.4). It has the fastest look-ups of this package. When
// one of n nodes joins or leaves, 1/n of the keys move, and a few more between other
// nodes. Use it to balance requests, where a key that moves only misses a cache.
//
// The table has 65,537 entries. Shares are within 1% of the weights with 650 nodes,
// and within 10% with 6,500. A node whose share is less than one entry may get no
// keys.
type Maglev struct {
	OpaqueMaglev opaque.Field // always nil; makes an encoder fail that would lose the state

	noJSON
	nodes []Node   // sorted by name
	table []uint32 // indexes into nodes
}

// NewMaglev returns a Maglev over a set of names, with equal shares. Order and
// repetitions do not matter. Building the table takes some milliseconds.
func NewMaglev(names []string) *Maglev { return newMaglev(equalWeightNodes(names)) }

// NewWeightedMaglev returns a Maglev over nodes with shares in proportion to
// [Node.Weight]. Their order does not matter, and their zones are not used. With
// thousands of nodes and very different weights, building the table takes up to a
// quarter of a second.
//
// Errors: [ErrInvalid] and [ErrDuplicate].
func NewWeightedMaglev(nodes ...Node) (*Maglev, error) {
	nodes, err := normalize(nodes, Config{})
	if err != nil {
		return nil, err
	}
	return newMaglev(nodes), nil
}

func newMaglev(nodes []Node) *Maglev {
	m := &Maglev{nodes: nodes}
	if len(nodes) > 0 {
		m.table = maglevTable(nodes)
	}
	return m
}

// Owner returns the node of a key. If there are no nodes, ok is false.
func (m *Maglev) Owner(key string) (name string, ok bool) {
	if len(m.table) == 0 {
		return "", false
	}
	// The upper half of the product is as evenly distributed as a remainder, and
	// faster.
	i, _ := bits.Mul64(Hash(key), uint64(len(m.table)))
	return m.nodes[m.table[i]].Name, true
}

// maglevTable fills a table. The nodes take turns, and each takes the first free
// entry of its own permutation of all entries. The heaviest nodes have a turn in
// every round, a node of half their weight in every second round.
func maglevTable(nodes []Node) []uint32 {
	const size = maglevTableSize
	permutations := make([]maglevPermutation, len(nodes))
	credits := make([]int, len(nodes)) // grow by the weight in every round; a turn costs the highest weight
	highest := 0
	for i, n := range nodes {
		h := Hash(n.Name)
		permutations[i] = maglevPermutation{uint32(mix(h) % size), uint32(mix(h+splitMixStep)%(size-1)) + 1}
		highest = max(highest, n.Weight)
	}
	table := make([]uint32, size) // index into nodes plus 1; 0 is free
	for filled := 0; ; {
		for i, n := range nodes {
			if credits[i] += n.Weight; credits[i] < highest {
				continue
			}
			credits[i] -= highest
			p := &permutations[i]
			for table[p.entry] != 0 {
				p.advance()
			}
			table[p.entry] = uint32(i) + 1
			if filled++; filled == size {
				for e := range table {
					table[e]--
				}
				return table
			}
		}
	}
}

// A maglevPermutation goes through all entries of the table in steps of the same
// size.
type maglevPermutation struct{ entry, step uint32 }

func (p *maglevPermutation) advance() {
	if p.entry += p.step; p.entry >= maglevTableSize {
		p.entry -= maglevTableSize
	}
}
