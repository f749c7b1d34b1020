package ring

import (
	"cmp"
	"math"
	"math/bits"
	"slices"

	"github.com/parley-go/parley/internal/opaque"
)

// Rendezvous assigns a key to the node with the highest score for it (Thaler and
// Ravishankar, 1998). Like a Ring, it moves only the keys of the node that joins or
// leaves. It needs no table, but a look-up computes a score for every node. Use it
// for up to some ten nodes.
type Rendezvous struct {
	OpaqueRendezvous opaque.Field // always nil; makes an encoder fail that would lose the state

	noJSON
	nodes    []Node   // sorted by name
	hashes   []uint64 // of the nodes' names
	weighted bool     // whether weights differ
}

// NewRendezvous returns a Rendezvous over a set of names, with equal shares. Order
// and repetitions do not matter.
func NewRendezvous(names []string) *Rendezvous { return newRendezvous(equalWeightNodes(names)) }

// NewWeightedRendezvous returns a Rendezvous over nodes with shares in proportion to
// [Node.Weight]. Their order does not matter, and their zones are not used. Raising
// a weight only moves keys to this node. If weights differ, look-ups take several
// times as long.
//
// Errors: [ErrInvalid] and [ErrDuplicate].
func NewWeightedRendezvous(nodes ...Node) (*Rendezvous, error) {
	nodes, err := normalize(nodes, Config{})
	if err != nil {
		return nil, err
	}
	return newRendezvous(nodes), nil
}

func newRendezvous(nodes []Node) *Rendezvous {
	r := &Rendezvous{nodes: nodes}
	for _, n := range nodes {
		r.hashes = append(r.hashes, Hash(n.Name))
		r.weighted = r.weighted || n.Weight != nodes[0].Weight
	}
	return r
}

// Owner returns the node of a key. If there are no nodes, ok is false.
func (r *Rendezvous) Owner(key string) (name string, ok bool) {
	if len(r.nodes) == 0 {
		return "", false
	}
	keyHash := Hash(key)
	if r.weighted {
		return r.weightedOwner(keyHash), true
	}
	best, highest := 0, uint64(0)
	for i, nameHash := range r.hashes {
		if score := rendezvousScore(keyHash, nameHash); score > highest {
			best, highest = i, score
		}
	}
	return r.nodes[best].Name, true
}

func (r *Rendezvous) weightedOwner(keyHash uint64) string {
	best, lowest := 0, math.Inf(1)
	for i, nameHash := range r.hashes {
		if rank := weightedRank(keyHash, nameHash, r.nodes[i].Weight); rank < lowest {
			best, lowest = i, rank
		}
	}
	return r.nodes[best].Name
}

// rendezvousScore returns the score of a node for a key. Both hashes are good
// already, so that one multiplication is enough to mix them.
func rendezvousScore(keyHash, nameHash uint64) uint64 {
	high, low := bits.Mul64(keyHash^nameHash, splitMixStep)
	return high ^ low
}

// weightedRank returns a number that is lowest for the node with the best score.
// The logarithm of an evenly distributed score is exponentially distributed. After division
// by the weight, a node's chance of having the lowest number is proportional to its weight.
// Processors of different architectures may disagree on the last bit, which changes the
// order for one key in about 10^15.
func weightedRank(keyHash, nameHash uint64, weight int) float64 {
	score := float64(rendezvousScore(keyHash, nameHash)) / (1 << 64)
	return -math.Log(score) / float64(weight)
}

// equalWeightNodes returns a node of weight 1 for each different name, sorted by name.
func equalWeightNodes(names []string) []Node {
	nodes := make([]Node, len(names))
	for i, name := range names {
		nodes[i] = Node{Name: name, Weight: 1}
	}
	slices.SortFunc(nodes, func(a, b Node) int { return cmp.Compare(a.Name, b.Name) })
	return slices.Compact(nodes)
}
