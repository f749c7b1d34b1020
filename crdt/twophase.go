package crdt

import (
	"iter"

	"github.com/parley-go/parley/internal/opaque"
	"github.com/parley-go/parley/vclock"
)

// TwoPhaseSet is a set from which each element can be removed once. A removed element can
// never be added again, and the set remembers it forever. Use it for elements that are never
// reused, such as session IDs. Otherwise use [ORSet].
//
// The zero value is an empty set and ready to use. It needs no replica name.
//
// See Shapiro et al., 2011, section 3.3.2.
type TwoPhaseSet[E comparable] struct {
	OpaqueTwoPhaseSet opaque.Field // always nil; makes an encoder fail that would lose the state

	added    GSet[E] // without removed elements
	removed  GSet[E]
	parent   *causalCRDT // the ORMap value that this set is a view of, or nil
	recorder *recorder[TwoPhaseSet[E]]
}

// Add adds elements and returns the delta. Elements that were ever removed stay removed.
func (s *TwoPhaseSet[E]) Add(elements ...E) *TwoPhaseSet[E] {
	delta := new(TwoPhaseSet[E])
	delta.added.Add(elements...)
	recordInMap(s.parent, delta)
	s.recorder.add(*delta)
	s.merge(delta)
	return delta
}

// Remove removes elements forever and returns the delta. The elements do not have to be in the
// set.
func (s *TwoPhaseSet[E]) Remove(elements ...E) *TwoPhaseSet[E] {
	delta := new(TwoPhaseSet[E])
	delta.removed.Add(elements...)
	recordInMap(s.parent, delta)
	s.recorder.add(*delta)
	s.merge(delta)
	return delta
}

// Contains reports whether an element is in the set.
func (s *TwoPhaseSet[E]) Contains(element E) bool { return s.added.Contains(element) }

// Removed reports whether an element was removed.
func (s *TwoPhaseSet[E]) Removed(element E) bool { return s.removed.Contains(element) }

// Len returns the number of elements.
func (s *TwoPhaseSet[E]) Len() int { return s.added.Len() }

// All yields the elements in no particular order. The loop must not change the set.
func (s *TwoPhaseSet[E]) All() iter.Seq[E] { return s.added.All() }

// Merge merges another state or delta into s and reports whether s has changed.
func (s *TwoPhaseSet[E]) Merge(other *TwoPhaseSet[E]) (changed bool) {
	mustNotBeInMap(s.parent, mergedWithMap)
	s.recorder.add(*other)
	return s.merge(other)
}

// MergeChanges merges like Merge and returns the elements that were added or removed.
func (s *TwoPhaseSet[E]) MergeChanges(other *TwoPhaseSet[E]) (changed []E) {
	for element := range other.removed.All() {
		if s.Contains(element) {
			changed = append(changed, element)
		}
	}
	for element := range other.All() {
		if !s.Contains(element) && !s.Removed(element) {
			changed = append(changed, element)
		}
	}
	s.Merge(other)
	return changed
}

func (s *TwoPhaseSet[E]) merge(other *TwoPhaseSet[E]) (changed bool) {
	changed = s.removed.Merge(&other.removed)
	for element := range other.removed.All() {
		s.added.elements.delete(element)
	}
	for element := range other.added.All() {
		if !s.removed.Contains(element) && !s.added.Contains(element) {
			s.added.elements.put(element, struct{}{})
			changed = true
		}
	}
	return changed
}

// Seen returns an empty clock, because the set does not record who made a change.
func (s *TwoPhaseSet[E]) Seen() vclock.Clock { return vclock.Clock{} }

// Since returns a copy of the whole set, whatever the peer has seen.
func (s *TwoPhaseSet[E]) Since(vclock.Clock) *TwoPhaseSet[E] { return copyOf(s) }

// AppendBinary appends the encoding of s to b, like [ORSet.AppendBinary].
func (s *TwoPhaseSet[E]) AppendBinary(b []byte) ([]byte, error) {
	return appendState(b, kindTwoPhaseSet, func(b []byte) ([]byte, error) {
		b, err := s.added.appendElements(b)
		if err != nil {
			return b, err
		}
		return s.removed.appendElements(b)
	})
}

// MarshalBinary returns the encoding of s, like AppendBinary.
func (s *TwoPhaseSet[E]) MarshalBinary() ([]byte, error) { return s.AppendBinary(nil) }

// UnmarshalBinary replaces s by what AppendBinary encoded, like [GSet.UnmarshalBinary].
func (s *TwoPhaseSet[E]) UnmarshalBinary(data []byte) error {
	mustNotBeInMap(s.parent, decodedWithMap)
	r := newReader(data, kindTwoPhaseSet)
	var decoded TwoPhaseSet[E]
	decoded.added.decodeElements(r)
	decoded.removed.decodeElements(r)
	for element := range decoded.added.All() {
		if decoded.removed.Contains(element) {
			r.fail(corrupt("an element is both added and removed"))
		}
	}
	if err := r.end(); err != nil {
		return err
	}
	*s = decoded
	return nil
}

// MarshalJSON returns an object with the value and the state, such as
// {"value":["a","b"],"state":"AQsA..."}. UnmarshalJSON needs only the state.
func (s TwoPhaseSet[E]) MarshalJSON() ([]byte, error) { return marshalJSON(&s) }

// UnmarshalJSON replaces s by what MarshalJSON encoded, like UnmarshalBinary.
func (s *TwoPhaseSet[E]) UnmarshalJSON(data []byte) error { return unmarshalJSON(s, data) }

// String returns the value as JSON, such as ["a","b"].
func (s TwoPhaseSet[E]) String() string { return valueText(&s) }

func (s *TwoPhaseSet[E]) valueJSON() ([]byte, error) { return marshalSet(s.All()) }

func (*TwoPhaseSet[E]) newEmpty() *TwoPhaseSet[E] { return new(TwoPhaseSet[E]) }
func (*TwoPhaseSet[E]) newStore() dotStore        { return new(dotChanges[*TwoPhaseSet[E]]) }

func (*TwoPhaseSet[E]) viewOf(parent *causalCRDT) *TwoPhaseSet[E] {
	view := *mergedChanges[*TwoPhaseSet[E]](parent)
	view.parent = parent
	return &view
}
