package crdt

// Record calls change with s, and returns one delta with all that change has changed in s or merged
// into it. If changed is false, the delta is empty.
//
// s must not be a value in an ORMap, whose Update does the same. change must not replace s, as
// UnmarshalBinary does. Prune and Compact have no delta.
func Record[S State[S]](s S, change func(s S)) (delta S, changed bool) {
	return s.record(func() { change(s) })
}

const (
	recordedInMap    = "crdt: cannot call Record with a value in an ORMap: ORMap.Update returns its delta"
	replacedInRecord = "crdt: cannot replace a state while its changes are recorded: decode into another one and merge that"
)

// A recorder collects the deltas of a state of type T. It is nil unless Record is running.
type recorder[T any] struct {
	merge   func(delta T) (changed bool)
	changed bool
	outer   *recorder[T] // of a call of Record around this one
}

func (r *recorder[T]) add(delta T) {
	for ; r != nil; r = r.outer {
		r.changed = r.merge(delta) || r.changed
	}
}

// recordWith sets a field of a state to a recorder while change runs.
func recordWith[T any](field **recorder[T], merge func(delta *T) bool, change func()) (changed bool) {
	r := &recorder[T]{merge: func(delta T) bool { return merge(&delta) }, outer: *field}
	*field = r
	defer func() { *field = r.outer }()
	change()
	if *field != r {
		panic(replacedInRecord)
	}
	return r.changed
}

// recordInto collects the changes in delta, whose store is the argument empty.
func (c *causalCRDT) recordInto(delta *causalCRDT, empty dotStore, change func()) (changed bool) {
	if c.update != nil {
		panic(recordedInMap)
	}
	if c.store == nil {
		*c = newCausal("", empty.newEmpty())
	}
	*delta = *newDelta(empty)
	shared := c.shared
	changed = recordWith(&shared.recorder, delta.merge, change)
	if c.shared != shared {
		panic(replacedInRecord)
	}
	return changed
}

func (c *BoundedCounter) record(change func()) (delta *BoundedCounter, changed bool) {
	before := copyOf(c)
	change()
	delta = c.Since(before.Seen())
	return delta, before.Merge(delta)
}

func (s *ORSet[E]) record(change func()) (delta *ORSet[E], changed bool) {
	delta = new(ORSet[E])
	return delta, s.recordInto(&delta.causalCRDT, s.newStore(), change)
}

func (s *RWSet[E]) record(change func()) (delta *RWSet[E], changed bool) {
	delta = new(RWSet[E])
	return delta, s.recordInto(&delta.causalCRDT, s.newStore(), change)
}

func (m *ORMap[K, V]) record(change func()) (delta *ORMap[K, V], changed bool) {
	delta = new(ORMap[K, V])
	return delta, m.recordInto(&delta.causalCRDT, m.newStore(), change)
}

func (r *MVRegister[V]) record(change func()) (delta *MVRegister[V], changed bool) {
	delta = new(MVRegister[V])
	return delta, r.recordInto(&delta.causalCRDT, r.newStore(), change)
}

func (f *EWFlag) record(change func()) (delta *EWFlag, changed bool) {
	delta = new(EWFlag)
	return delta, f.recordInto(&delta.causalCRDT, f.newStore(), change)
}

func (f *DWFlag) record(change func()) (delta *DWFlag, changed bool) {
	delta = new(DWFlag)
	return delta, f.recordInto(&delta.causalCRDT, f.newStore(), change)
}

func (c *GCounter) record(change func()) (delta *GCounter, changed bool) {
	mustNotBeInMap(c.parent, recordedInMap)
	delta = new(GCounter)
	return delta, recordWith(&c.counts.recorder, delta.counts.merge, change)
}

func (c *PNCounter) record(change func()) (delta *PNCounter, changed bool) {
	mustNotBeInMap(c.parent, recordedInMap)
	delta = new(PNCounter)
	return delta, recordWith(&c.counts.recorder, delta.counts.merge, change)
}

func (s *GSet[E]) record(change func()) (delta *GSet[E], changed bool) {
	mustNotBeInMap(s.parent, recordedInMap)
	delta = new(GSet[E])
	return delta, recordWith(&s.recorder, delta.Merge, change)
}

func (s *TwoPhaseSet[E]) record(change func()) (delta *TwoPhaseSet[E], changed bool) {
	mustNotBeInMap(s.parent, recordedInMap)
	delta = new(TwoPhaseSet[E])
	return delta, recordWith(&s.recorder, delta.Merge, change)
}

func (s *LWWSet[E]) record(change func()) (delta *LWWSet[E], changed bool) {
	mustNotBeInMap(s.parent, recordedInMap)
	delta = new(LWWSet[E])
	return delta, recordWith(&s.recorder, delta.Merge, change)
}

func (m *LWWMap[K, V]) record(change func()) (delta *LWWMap[K, V], changed bool) {
	mustNotBeInMap(m.parent, recordedInMap)
	delta = new(LWWMap[K, V])
	return delta, recordWith(&m.recorder, delta.Merge, change)
}

func (r *LWWRegister[V]) record(change func()) (delta *LWWRegister[V], changed bool) {
	mustNotBeInMap(r.parent, recordedInMap)
	delta = new(LWWRegister[V])
	return delta, recordWith(&r.recorder, delta.Merge, change)
}
