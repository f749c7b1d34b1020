package crdt

import (
	"slices"

	"github.com/parley-go/parley/vclock"
)

// dotChanges is the dotStore of GSet, TwoPhaseSet and the LWW types in an ORMap. They have no dots of
// their own, so the map keeps every change to such a value with a dot. Removing a key then removes
// exactly the changes that the remover has seen. A change is dropped when later changes of the same
// replica include it. Only LWWRegister.Set also drops the changes of other replicas, because it
// replaces them all. A stored change is never modified, so states can share it. Counters have a
// store of their own, dotCounts.
//
// Users see a view of the value, which is all changes merged. When a user changes the view, the
// view also records the change in the map.
type dotChanges[V State[V]] struct {
	dotValues[V]
	// merged is kept up to date while there are more than fewChanges. Readers never write it,
	// because several may run at the same time.
	merged V
	// dropAt is the length of the list at which record next looks for changes to drop.
	dropAt int
}

// fewChanges is the number of changes that are cheap to go through at each access.
const fewChanges = 16

func (s *dotChanges[V]) isLong() bool { return len(s.list) > fewChanges }

// mergedChanges returns a value in an ORMap. A view is a shallow copy of it, and may only make
// changes that it has passed to recordInMap or replaceInMap.
func mergedChanges[V State[V]](parent *causalCRDT) V {
	s := parent.store.(*dotChanges[V])
	if s.isLong() {
		return s.merged
	}
	return s.mergeAll()
}

func (s *dotChanges[V]) mergeAll() V {
	all := s.merged.newEmpty()
	for _, change := range s.list {
		all.Merge(change.value)
	}
	return all
}

// rebuild must be called after the list was changed other than by insert.
func (s *dotChanges[V]) rebuild() {
	*s = dotChanges[V]{dotValues: s.dotValues}
	if s.isLong() {
		s.merged = s.mergeAll()
	}
}

// insert adds a change to a long list.
func (s *dotChanges[V]) insert(change dotValue[V]) {
	i, _ := s.find(change.dot)
	s.list = slices.Insert(s.list, i, change)
	s.merged.Merge(change.value)
}

// recordInMap adds a change of this replica to its value in an ORMap. It does nothing if parent
// is nil, which means that the value is not in a map.
func recordInMap[V State[V]](parent *causalCRDT, delta V) {
	if parent != nil {
		parent.mustBeWritable()
		parent.store.(*dotChanges[V]).record(parent, copyOf(delta)) // the user can modify the delta
	}
}

// replaceInMap is like recordInMap, but the change replaces all others that this replica has seen.
func replaceInMap[V State[V]](parent *causalCRDT, delta V) {
	if parent != nil {
		parent.mustBeWritable()
		parent.store.(*dotChanges[V]).replace(parent, copyOf(delta))
	}
}

// onlyChange returns a store with one change.
func onlyChange[V State[V]](change dotValue[V]) *dotChanges[V] {
	return &dotChanges[V]{dotValues: dotValues[V]{[]dotValue[V]{change}}}
}

func (s *dotChanges[V]) replace(parent *causalCRDT, value V) {
	change := dotValue[V]{parent.newDot(), value}
	delta := newDelta(onlyChange(change))
	delta.shared.context.add(s.dots()...)
	delta.shared.context.add(change.dot)
	*s = *onlyChange(change)
	parent.passToParent(delta)
}

func (s *dotChanges[V]) record(parent *causalCRDT, value V) {
	change := dotValue[V]{parent.newDot(), value}
	delta := newDelta(onlyChange(change))
	if s.isLong() && len(s.list) < s.dropAt {
		s.insert(change)
	} else {
		included := s.includedIn(change)
		delta.shared.context.add(included...)
		s.list = slices.DeleteFunc(s.list, func(v dotValue[V]) bool { return delta.shared.context.contains(v.dot) })
		i, _ := s.find(change.dot)
		s.list = slices.Insert(s.list, i, change)
		s.rebuild()
		s.dropAt = len(s.list) * 3 / 2
	}
	delta.shared.context.add(change.dot)
	parent.passToParent(delta)
}

// includedIn returns the dots of the changes of a replica that add nothing to its later ones.
func (s *dotChanges[V]) includedIn(newest dotValue[V]) (included []vclock.Dot) {
	later := copyOf(newest.value)
	for _, earlier := range slices.Backward(s.list) {
		if earlier.dot.Node == newest.dot.Node && !later.Merge(earlier.value) {
			included = append(included, earlier.dot)
		}
	}
	slices.Reverse(included)
	return included
}

func (s *dotChanges[V]) newEmpty() dotStore { return new(dotChanges[V]) }

func (s *dotChanges[V]) merge(other dotStore, info *mergeInfo) (changed bool) {
	theirs, _ := other.(*dotChanges[V])
	if theirs == nil {
		theirs = new(dotChanges[V])
	}
	if s.isLong() && !info.theirsIsFullState && !theirs.isLong() && !s.hasDotIn(info.theirs) { // a delta that only adds
		for _, change := range theirs.list {
			if !info.ours.contains(change.dot) {
				change.dot.Node = info.ours.internName(change.dot.Node)
				s.insert(change)
				changed = true
			}
		}
		return changed
	}
	changed = s.dotValues.merge(&theirs.dotValues, info)
	if changed {
		s.rebuild()
	}
	return changed
}

func (s *dotChanges[V]) hasDotIn(c *causalContext) bool {
	for _, seen := range c.replicas {
		for _, r := range seen.ranges {
			i, _ := s.find(vclock.Dot{Node: seen.replica, Counter: r.first})
			if i < len(s.list) && c.contains(s.list[i].dot) {
				return true
			}
		}
	}
	return false
}

func (s *dotChanges[V]) removeAll() dotStore {
	*s = dotChanges[V]{}
	return s.newEmpty()
}

func (s *dotChanges[V]) since(known vclock.Clock, _ bool) (newer dotStore, omitted []vclock.Dot) {
	rest, omitted := s.without(func(v dotValue[V]) bool { return known.Contains(v.dot) })
	changes := &dotChanges[V]{dotValues: rest}
	changes.rebuild()
	return changes, omitted
}

func (s *dotChanges[V]) decode(r *reader, c *causalContext, isDelta bool) {
	s.dotValues.decode(r, c, isDelta)
	s.rebuild()
}

// mustNotBeInMap panics if a user merges or decodes the view of a value in an ORMap.
func mustNotBeInMap(parent *causalCRDT, message string) {
	if parent != nil {
		panic(message)
	}
}
