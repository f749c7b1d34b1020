package crdt

import (
	"iter"
	"slices"

	"github.com/parley-go/parley/internal/opaque"
	"github.com/parley-go/parley/vclock"
)

// RWSet is a remove-wins set. Elements can be added and removed any number of times. If an
// element is added and removed concurrently, the removal wins.
//
// For this, the set has to remember removed elements. They take as much memory as others
// until Compact drops them.
//
// Later deltas do not make up for a lost one. Merge a full state or the result of Since
// instead. See the package documentation.
type RWSet[E comparable] struct {
	OpaqueRWSet opaque.Field // always nil; makes an encoder fail that would lose the state

	causalCRDT
}

// rwElements is the dotStore of RWSet. It also holds removed elements.
type rwElements[E comparable] = dotMap[E, rwChanges]

// rwChanges holds the additions and removals of an element that no later change of the
// element has replaced.
type rwChanges struct{ added, removals dotSet }

func (c rwChanges) isInSet() bool            { return len(c.added) > 0 && len(c.removals) == 0 }
func (c rwChanges) isEmpty() bool            { return len(c.added) == 0 && len(c.removals) == 0 }
func (c rwChanges) removalMarker() rwChanges { return rwChanges{} }

func (c rwChanges) sameVisibleValue(other rwChanges) bool { return c.isInSet() == other.isInSet() }

func (c rwChanges) dots() []vclock.Dot {
	dots := slices.Concat(c.added, c.removals)
	slices.SortFunc(dots, vclock.Dot.Compare)
	return dots
}

func (c rwChanges) merge(theirs rwChanges, info *mergeInfo) (merged rwChanges, changed bool) {
	added, addedChanged := c.added.merge(theirs.added, info)
	removals, removalsChanged := c.removals.merge(theirs.removals, info)
	return rwChanges{added, removals}, addedChanged || removalsChanged
}

func (c rwChanges) since(known vclock.Clock, _ bool) (newer rwChanges, omitted []vclock.Dot) {
	if dots := c.dots(); containsAll(known, dots) {
		return rwChanges{}, dots
	}
	return c, nil
}

func (c rwChanges) appendBinary(b []byte, context *causalContext) ([]byte, error) {
	b, _ = c.added.appendBinary(b, context) // a dotSet returns no error
	return c.removals.appendBinary(b, context)
}

func (c rwChanges) decode(r *reader, context *causalContext, isDelta bool) rwChanges {
	return rwChanges{c.added.decode(r, context, isDelta), c.removals.decode(r, context, isDelta)}
}

// NewRWSet returns an empty set that is changed under the name replica, like [NewORSet].
func NewRWSet[E comparable](replica string) *RWSet[E] {
	return &RWSet[E]{causalCRDT: newCausal(replica, new(rwElements[E]))}
}

func (s *RWSet[E]) elements() *rwElements[E] {
	if s.store == nil {
		return new(rwElements[E])
	}
	return s.store.(*rwElements[E])
}

// Add adds elements and returns the delta. A concurrent removal removes them again.
func (s *RWSet[E]) Add(elements ...E) *RWSet[E] {
	s.mustBeWritable()
	delta := newDelta(s.newStore())
	checkKeys(elements...)
	for _, element := range elements {
		s.elements().set(element, rwChanges{added: dotSet{s.newDot()}}, delta)
	}
	return &RWSet[E]{causalCRDT: s.passToParent(delta)}
}

// Remove removes elements and returns the delta. It also removes concurrent additions, even if
// an element is not in the set here.
func (s *RWSet[E]) Remove(elements ...E) *RWSet[E] {
	s.mustBeWritable()
	delta := newDelta(s.newStore())
	checkKeys(elements...)
	for _, element := range elements {
		s.elements().set(element, rwChanges{removals: dotSet{s.newDot()}}, delta)
	}
	return &RWSet[E]{causalCRDT: s.passToParent(delta)}
}

// Merge merges another state or delta into s and reports whether s has changed.
func (s *RWSet[E]) Merge(other *RWSet[E]) (changed bool) { return s.merge(&other.causalCRDT) }

// Contains reports whether an element is in the set.
func (s *RWSet[E]) Contains(element E) bool {
	changes, _ := s.elements().get(element)
	return changes.isInSet()
}

// Len returns the number of elements. It visits every element, including the removed ones.
func (s *RWSet[E]) Len() (n int) {
	for range s.All() {
		n++
	}
	return n
}

// All yields the elements in no particular order. The loop must not change the set.
func (s *RWSet[E]) All() iter.Seq[E] {
	return func(yield func(E) bool) {
		for element, changes := range s.elements().all() {
			if changes.isInSet() && !yield(element) {
				return
			}
		}
	}
}

// Compact drops the removed elements whose changes are all in stable, and returns how many it
// dropped. stable is what every replica has seen: collect a full state of each replica, merge
// them all into s, and intersect their clocks with [vclock.Clock.Intersect].
//
// If stable contains changes that some replica has not seen, a removed element can come back.
//
// Other replicas drop the elements when they compact or merge a full state. Until then, an
// element that is added again here stays removed there. Compact does nothing to a delta.
func (s *RWSet[E]) Compact(stable vclock.Clock) (dropped int) {
	if s.update != nil && s.update.delta == nil {
		panic(readOnlyInMap)
	}
	if s.store == nil || s.shared.isDelta {
		return 0
	}
	for element, changes := range s.elements().all() {
		// The additions must be stable, too. Another replica may have dropped the removal and then
		// added the element again, and that addition must stay.
		if len(changes.removals) > 0 && containsAll(stable, changes.dots()) {
			s.elements().delete(element)
			dropped++
		}
	}
	return dropped
}

// Since returns a delta with all changes that a peer with this clock lacks. The peer gets its
// clock from Seen.
func (s *RWSet[E]) Since(known vclock.Clock) *RWSet[E] { return &RWSet[E]{causalCRDT: s.since(known)} }

// MergeChanges merges like Merge and returns the elements that were added or removed.
func (s *RWSet[E]) MergeChanges(other *RWSet[E]) (changed []E) {
	s.mergeAndListChanges(&other.causalCRDT, &changed)
	return changed
}

// AppendBinary appends the encoding of s to b, like [ORSet.AppendBinary].
func (s *RWSet[E]) AppendBinary(b []byte) ([]byte, error) {
	return s.appendBinary(b, kindRWSet, s.newStore())
}

// MarshalBinary returns the encoding of s, like AppendBinary.
func (s *RWSet[E]) MarshalBinary() ([]byte, error) { return s.AppendBinary(nil) }

// UnmarshalBinary replaces s by what AppendBinary encoded, like [ORSet.UnmarshalBinary].
func (s *RWSet[E]) UnmarshalBinary(data []byte) error {
	return s.unmarshalBinary(data, kindRWSet, s.newStore())
}

// MarshalJSON returns an object with the value and the state, such as
// {"value":["a","b"],"state":"AQsA..."}. UnmarshalJSON needs only the state.
func (s RWSet[E]) MarshalJSON() ([]byte, error) { return marshalJSON(&s) }

// UnmarshalJSON replaces s by what MarshalJSON encoded, like UnmarshalBinary.
func (s *RWSet[E]) UnmarshalJSON(data []byte) error { return unmarshalJSON(s, data) }

// String returns the value as JSON, such as ["a","b"].
func (s RWSet[E]) String() string { return valueText(&s) }

func (s *RWSet[E]) valueJSON() ([]byte, error) { return marshalSet(s.All()) }

func (*RWSet[E]) newEmpty() *RWSet[E]                 { return new(RWSet[E]) }
func (*RWSet[E]) newStore() dotStore                  { return new(rwElements[E]) }
func (*RWSet[E]) viewOf(parent *causalCRDT) *RWSet[E] { return &RWSet[E]{causalCRDT: *parent} }
