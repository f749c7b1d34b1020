package ring

import (
	"fmt"
	"iter"
	"maps"
	"math"
	"sync"

	"github.com/parley-go/parley/internal/opaque"
)

// Bounded assigns calls to nodes by consistent hashing with bounded loads
// (Mirrokni, Thorup and Zadimoghaddam, SODA 2018). A call goes to the owner of its
// key unless that node is full, and otherwise to the next owner that is not. A node
// is full when one more call would give it more than factor times its fair share of
// all calls in progress, rounded up.
//
// A Bounded uses the present members of its ring. If a node leaves the ring and
// returns, its calls that are still in progress count again. All methods are safe
// for concurrent use.
type Bounded struct {
	OpaqueBounded opaque.Field // always nil; makes an encoder fail that would lose the state

	ring   *Ring
	factor float64

	mu       sync.Mutex
	loads    map[string]*nodeLoad // by name; guarded by mu
	members  []*nodeLoad          // of the nodes of snapshot, in their order; guarded by mu
	snapshot *Snapshot            // the ring when total was counted; guarded by mu
	total    int                  // calls in progress on members; guarded by mu
}

// A nodeLoad counts the calls of one node.
type nodeLoad struct {
	calls  int  // in progress
	member bool // whether the node is in Bounded.snapshot
}

// NewBounded returns a Bounded for the nodes of a ring. factor says how much more
// than its fair share a node may get: above 1 and at most 1,000, usually 1.25. A
// smaller factor spreads calls more evenly and sends more of them past the owner of
// their key. If factor is out of bounds, Acquire returns an error.
func NewBounded(r *Ring, factor float64) *Bounded {
	return &Bounded{ring: r, factor: factor, loads: make(map[string]*nodeLoad)}
}

// Acquire chooses the node for a call with the given key. Call release when the
// call has ended. A second call of release does nothing.
//
// Errors: [ErrNoNodes], and [ErrInvalid] if the factor of the Bounded is out of
// bounds.
func (b *Bounded) Acquire(key string) (name string, release func(), err error) {
	if !(b.factor > 1 && b.factor <= 1000) {
		return "", nil, fmt.Errorf("%w: factor is %v: must be above 1 and at most 1000", ErrInvalid, b.factor)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.update()
	if b.snapshot.Len() == 0 {
		return "", nil, ErrNoNodes
	}
	node := b.choose(Hash(key))
	load := b.members[node]
	load.calls++
	b.total++
	released := false // guarded by mu
	return b.snapshot.names[node], func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		if released {
			return
		}
		released = true
		load.calls--
		if load.member {
			b.total--
		}
	}, nil
}

// choose returns the index of the nearest node that is not full. There always is
// one, because factor is above 1.
func (b *Bounded) choose(hash uint64) int {
	s := b.snapshot
	perWeight := b.factor * float64(b.total+1) / float64(s.totalWeight)
	for w := s.walkFrom(hash & positionMask); ; {
		node := w.next()
		if float64(b.members[node].calls) < math.Ceil(perWeight*float64(s.nodes[node].Weight)) {
			return node
		}
	}
}

// update counts the calls in progress again if the nodes of the ring have changed.
func (b *Bounded) update() {
	s := b.ring.Snapshot()
	if s == b.snapshot {
		return
	}
	for _, load := range b.members {
		load.member = false
	}
	b.snapshot, b.total, b.members = s, 0, make([]*nodeLoad, s.Len())
	for i, name := range s.names {
		load := b.loads[name]
		if load == nil {
			load = &nodeLoad{}
			b.loads[name] = load
		}
		load.member = true
		b.members[i] = load
		b.total += load.calls
	}
	maps.DeleteFunc(b.loads, func(_ string, load *nodeLoad) bool { return !load.member && load.calls == 0 })
}

// Loads yields the number of calls in progress on each member, sorted by name.
func (b *Bounded) Loads() iter.Seq2[string, int] {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.update()
	names, calls := b.snapshot.names, make([]int, b.snapshot.Len())
	for i, load := range b.members {
		calls[i] = load.calls
	}
	return func(yield func(string, int) bool) {
		for i, name := range names {
			if !yield(name, calls[i]) {
				return
			}
		}
	}
}
