package crdt

import (
	"slices"

	"github.com/parley-go/parley/vclock"
)

// A causalCRDT is the common part of ORSet, RWSet, ORMap, MVRegister, EWFlag and DWFlag. It
// consists of a dot store and a causal context, as in Almeida et al., "Delta state
// replicated data types", 2018.
//
// Every change has a dot: the name of its replica and a number. The dot store holds the
// changes that are still in effect. The causal context is the set of all changes that were
// seen. A change that is in the context but not in the store was removed or replaced. So
// removed elements need no tombstones.
type causalCRDT struct {
	shared *sharedState // nil in a zero value
	store  dotStore     // nil in a zero value
	update *mapUpdate   // for a value in an ORMap, and nil otherwise
}

// sharedState is the part of a state that an ORMap shares with its values.
type sharedState struct {
	identity
	context  causalContext // contains every dot in the store
	isDelta  bool          // a delta also lists removed keys in its store, with an empty value
	recorder *recorder[causalCRDT]
}

// A mapUpdate collects the changes that ORMap.Update makes to a value.
type mapUpdate struct {
	delta *causalCRDT // nil after Update has returned, when the value is read-only
}

// A dotStore holds the changes that are still in effect.
type dotStore interface {
	newEmpty() dotStore // returns an empty store of the same type
	isEmpty() bool      // whether it holds no dots
	dots() []vclock.Dot // sorted
	// merge merges a store of the same type. other is nil if it is empty.
	merge(other dotStore, info *mergeInfo) (changed bool)
	// removeAll empties the store and returns the store for the delta of this removal.
	removeAll() dotStore
	// since returns a store without the changes that a replica with this clock has. omitted has
	// their dots. The store may share memory with the receiver.
	since(known vclock.Clock, isDelta bool) (newer dotStore, omitted []vclock.Dot)
	appendBinary(b []byte, c *causalContext) ([]byte, error)
	decode(r *reader, c *causalContext, isDelta bool)
}

// mergeInfo describes the two states of a merge, which merges theirs into ours.
type mergeInfo struct {
	ours, theirs      *causalContext // before the merge
	theirsIsFullState bool           // a full state does not list removed keys
	resultIsDelta     bool           // merging two deltas results in a delta
	changedKeys       any            // a *[]K that receives the keys of type K with a visible change, or nil
}

func newCausal(name string, store dotStore) causalCRDT {
	return causalCRDT{shared: &sharedState{identity: newIdentity(name)}, store: store}
}

// newDelta returns a delta with an empty causal context.
func newDelta(store dotStore) *causalCRDT {
	return &causalCRDT{shared: &sharedState{isDelta: true}, store: store}
}

// mustBeWritable panics if the state is read-only. If c was loaded from a delta, it becomes
// a full state, because a delta would have to list every key that is removed from now on.
func (c *causalCRDT) mustBeWritable() {
	if c.update != nil && c.update.delta == nil {
		panic(readOnlyInMap)
	}
	if c.shared == nil {
		panic(readOnly)
	}
	c.shared.mustBeWritable()
	if c.shared.isDelta {
		empty := newCausal("", c.store.newEmpty())
		c.merge(&empty)
	}
}

// newDot returns the dot of a new change of this replica.
func (c *causalCRDT) newDot() vclock.Dot {
	c.mustBeWritable()
	replica := c.shared.startChange(true)
	dot := vclock.Dot{Node: replica, Counter: c.shared.context.highestCounter(replica) + 1}
	c.shared.context.add(dot)
	return dot
}

// passToParent passes the delta of a change to the ORMap around this value, or else to Record.
func (c *causalCRDT) passToParent(delta *causalCRDT) causalCRDT {
	if c.update != nil {
		c.update.delta.merge(delta)
	} else {
		c.shared.recorder.add(*delta)
	}
	return *delta
}

func (c *causalCRDT) merge(other *causalCRDT) (changed bool) {
	return c.mergeAndListChanges(other, nil)
}

// mergeAndListChanges merges other. changedKeys is nil or a *[]K, as in mergeInfo.
func (c *causalCRDT) mergeAndListChanges(other *causalCRDT, changedKeys any) (changed bool) {
	if c.update != nil {
		panic(mergedWithMap)
	}
	if other.store == nil || c.store == other.store {
		return false
	}
	if c.store == nil {
		*c = newCausal("", other.store.newEmpty())
	}
	ours, theirs := c.shared, other.shared
	ours.recorder.add(*other)
	ours.checkReuse(ours.context.highestCounter(ours.replica), theirs.context.highestCounter(ours.replica))
	info := mergeInfo{
		ours:              &ours.context,
		theirs:            &theirs.context,
		theirsIsFullState: !theirs.isDelta,
		resultIsDelta:     ours.isDelta && theirs.isDelta,
		changedKeys:       changedKeys,
	}
	changed = c.store.merge(other.store, &info)
	ours.isDelta = info.resultIsDelta
	return ours.context.merge(&theirs.context) || changed
}

// Err returns a *ReuseError if a merge has shown that two copies of this state were changed
// under the same name and ID, and nil otherwise. It cannot detect every case.
func (c *causalCRDT) Err() error {
	if c.shared == nil {
		return nil
	}
	return c.shared.err()
}

// Seen returns for each replica how many of its changes are known here without a gap. If a
// delta was lost, the count stops before its changes. Removals are counted only
// in RWSet and DWFlag. Send this clock to a peer, which passes it to Since to get the
// changes that are missing here.
func (c *causalCRDT) Seen() vclock.Clock {
	if c.shared == nil {
		return vclock.Clock{}
	}
	return c.shared.context.clock()
}

// since returns a state for a replica that has seen the changes in known. It contains all
// newer changes. Omitted changes are left out of its context as well. Otherwise a replica
// that merges the result would treat them as removed.
func (c *causalCRDT) since(known vclock.Clock) causalCRDT {
	if c.store == nil {
		return causalCRDT{}
	}
	newer, omitted := c.store.since(known, c.shared.isDelta)
	slices.SortFunc(omitted, vclock.Dot.Compare)
	result := newCausal("", c.store.newEmpty())
	result.shared.isDelta = c.shared.isDelta
	result.shared.context = c.shared.context.without(omitted)
	result.store.merge(newer, &mergeInfo{ // makes a copy
		ours:          new(causalContext),
		theirs:        &c.shared.context,
		resultIsDelta: c.shared.isDelta,
	})
	return result
}

// Prune removes the names of the replicas for which keep returns false, and returns how many
// it removed. This replica stays, and so do replicas with changes that are still in effect.
// See "Old replicas" in the package documentation for the names that keep gets.
//
// Prune a replica only if
//
//   - it has stopped, and its name is never used again,
//   - every replica has seen all of its changes and their removals, and
//   - every replica prunes it, and no state, delta or backup from before is merged
//     afterwards.
//
// Otherwise removed elements of the pruned replica can come back.
func (c *causalCRDT) Prune(keep func(replica string) bool) (pruned int) {
	if c.shared == nil || c.update != nil {
		return 0
	}
	inUse := map[string]bool{c.shared.replica: true}
	for _, dot := range c.store.dots() {
		inUse[dot.Node] = true
	}
	before := len(c.shared.context.replicas)
	c.shared.context.replicas = slices.DeleteFunc(c.shared.context.replicas, func(s seenChanges) bool {
		return !inUse[s.replica] && !askKeep(keep, s.replica)
	})
	return before - len(c.shared.context.replicas)
}

// clear removes everything and returns the delta.
func (c *causalCRDT) clear() causalCRDT {
	c.mustBeWritable()
	removed := c.store.dots()
	delta := newDelta(c.store.removeAll())
	delta.shared.context.add(removed...)
	return c.passToParent(delta)
}

// appendBinary appends the encoding. A zero value has no store and uses the argument empty
// instead.
func (c *causalCRDT) appendBinary(b []byte, kind byte, empty dotStore) ([]byte, error) {
	shared, store := c.shared, c.store
	if store == nil {
		shared, store = new(sharedState), empty
	}
	out := append(b, format, kind, 0)
	if shared.isDelta {
		out[len(out)-1] = 1
	}
	out, err := shared.context.appendBinary(out)
	if err == nil {
		out, err = store.appendBinary(out, &shared.context)
	}
	if err != nil {
		return b, err
	}
	return out, nil
}

// unmarshalBinary replaces c by what appendBinary encoded. empty receives the store.
func (c *causalCRDT) unmarshalBinary(data []byte, kind byte, empty dotStore) error {
	if c.update != nil {
		panic(decodedWithMap)
	}
	r := newReader(data, kind)
	decoded := &sharedState{isDelta: r.bool()}
	decoded.context = decodeContext(r)
	empty.decode(r, &decoded.context, decoded.isDelta)
	if err := r.end(); err != nil {
		return err
	}
	if c.shared != nil {
		decoded.identity = newIdentity(c.shared.name)
	}
	c.shared, c.store = decoded, empty
	return nil
}
