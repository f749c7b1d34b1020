package ring

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/parley-go/parley/internal/opaque"
)

// A KeyRange assigns the keys from Start up to the Start of the next range to a
// node. Keys are compared byte by byte.
type KeyRange struct {
	Start string // first key of the range; "" is the lowest key
	Node  string // "" if the keys have no owner
}

// A Range assigns keys in their order, so that neighbouring keys are on the same
// node and a scan visits few nodes. It does not balance load: split a range when
// its node gets too many requests.
//
// All methods are safe for concurrent use. Create a Range with [NewRange]. It must
// not be copied.
type Range struct {
	OpaqueRange opaque.Field // always nil; makes an encoder fail that would lose the state

	ranges atomic.Pointer[[]KeyRange] // sorted by Start; the slice is replaced, never changed
	mu     sync.Mutex                 // held while ranges change
}

// NewRange returns a Range with the given ranges, in any order. Keys before the
// first range have no owner.
//
// Errors: [ErrDuplicate] if two ranges have the same Start.
func NewRange(ranges ...KeyRange) (*Range, error) {
	sorted := slices.Clone(ranges)
	slices.SortFunc(sorted, func(a, b KeyRange) int { return cmp.Compare(a.Start, b.Start) })
	for i := 1; i < len(sorted); i++ {
		if sorted[i].Start == sorted[i-1].Start {
			return nil, fmt.Errorf("%w: KeyRange.Start %q", ErrDuplicate, sorted[i].Start)
		}
	}
	r := &Range{}
	r.ranges.Store(&sorted)
	return r, nil
}

// Owner returns the node of a key. If the key has no owner, ok is false.
func (r *Range) Owner(key string) (name string, ok bool) {
	ranges := *r.ranges.Load()
	i := findRange(ranges, key)
	if i < 0 || ranges[i].Node == "" {
		return "", false
	}
	return ranges[i].Node, true
}

// findRange returns the index of the range that contains a key, or -1.
func findRange(ranges []KeyRange, key string) int {
	i, found := slices.BinarySearchFunc(ranges, key, func(kr KeyRange, key string) int { return cmp.Compare(kr.Start, key) })
	if found {
		return i
	}
	return i - 1
}

// All yields all ranges in the order of their keys.
func (r *Range) All() iter.Seq[KeyRange] { return slices.Values(*r.ranges.Load()) }

// Between yields the ranges that a scan visits, in order. The scan includes first
// and ends before last. An empty last does not mean an open end: it yields nothing.
func (r *Range) Between(first, last string) iter.Seq[KeyRange] {
	ranges := *r.ranges.Load()
	return func(yield func(KeyRange) bool) {
		for _, kr := range ranges[max(findRange(ranges, first), 0):] {
			if kr.Start >= last || first >= last || !yield(kr) {
				return
			}
		}
	}
}

// Split splits a range in two: the keys from start on now belong to node. If a
// range begins at start already, Split only changes its node.
func (r *Range) Split(start, node string) {
	r.change(func(ranges []KeyRange) []KeyRange {
		i := findRange(ranges, start)
		if i >= 0 && ranges[i].Start == start {
			ranges[i].Node = node
			return ranges
		}
		return slices.Insert(ranges, i+1, KeyRange{start, node})
	})
}

// Merge merges the range that begins at start into the one before it, and reports
// whether there was such a range. If it was the first one, its keys have no owner
// afterwards.
func (r *Range) Merge(start string) bool {
	merged := false
	r.change(func(ranges []KeyRange) []KeyRange {
		return slices.DeleteFunc(ranges, func(kr KeyRange) bool {
			merged = merged || kr.Start == start
			return kr.Start == start
		})
	})
	return merged
}

// change replaces the ranges by what update makes of a copy of them.
func (r *Range) change(update func([]KeyRange) []KeyRange) {
	r.mu.Lock()
	defer r.mu.Unlock()
	ranges := update(slices.Clone(*r.ranges.Load()))
	r.ranges.Store(&ranges)
}

// AppendBinary appends the encoding of all ranges to b. Equal ranges have equal
// encodings. The error is always nil.
func (r *Range) AppendBinary(b []byte) ([]byte, error) {
	return appendAssignments(b, r.nodesByStart()), nil
}

// MarshalBinary returns the encoding of all ranges, like AppendBinary.
func (r *Range) MarshalBinary() ([]byte, error) { return r.AppendBinary(nil) }

// UnmarshalBinary replaces all ranges by those that AppendBinary encoded. The error
// is ErrCorrupt or ErrNewerFormat, and r is unchanged then.
func (r *Range) UnmarshalBinary(data []byte) error {
	nodes, err := decodeAssignments(data)
	if err == nil {
		r.setRanges(nodes)
	}
	return err
}

// MarshalJSON returns an object with the node of each range by its Start, such as
// {"":"a","m":"b"}. It returns an error if a Start or a node is not valid UTF-8.
func (r *Range) MarshalJSON() ([]byte, error) { return marshalAssignments(r.nodesByStart()) }

// UnmarshalJSON replaces all ranges by those that MarshalJSON encoded. null leaves r
// unchanged. The error is ErrCorrupt, also for a Start that occurs twice, and r is
// unchanged then.
func (r *Range) UnmarshalJSON(data []byte) error {
	nodes, err := unmarshalAssignments(data, true)
	if err == nil && nodes != nil {
		r.setRanges(nodes)
	}
	return err
}

// String returns the node of each range by its Start, such as map[:a m:b].
func (r *Range) String() string { return fmt.Sprint(r.nodesByStart()) }

func (r *Range) nodesByStart() map[string]string {
	nodes := make(map[string]string)
	for kr := range r.All() {
		nodes[kr.Start] = kr.Node
	}
	return nodes
}

func (r *Range) setRanges(nodesByStart map[string]string) {
	ranges := make([]KeyRange, 0, len(nodesByStart))
	for _, start := range slices.Sorted(maps.Keys(nodesByStart)) {
		ranges = append(ranges, KeyRange{start, nodesByStart[start]})
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ranges.Store(&ranges)
}
