package crdt

import (
	"math"
	"strconv"

	"github.com/parley-go/parley/internal/opaque"
	"github.com/parley-go/parley/vclock"
)

// PNCounter is a counter that can be increased and decreased. It can become negative; if
// it must not, use [BoundedCounter].
//
// A delta holds all that its replica has counted since it was made or loaded, so a later delta
// makes up for lost ones. The count of every replica stays in the state until you call Combine.
//
// See Shapiro et al., 2011, section 3.1.
type PNCounter struct {
	OpaquePNCounter opaque.Field // always nil; makes an encoder fail that would lose the state

	counts counts
	parent *causalCRDT // the ORMap value that this counter is a view of, or nil
}

// NewPNCounter returns a counter at 0 that is changed under the name replica, like
// [NewGCounter].
func NewPNCounter(replica string) *PNCounter {
	return &PNCounter{counts: counts{identity: newIdentity(replica)}}
}

// Add adds n, which can be negative, and returns the delta. The sum of what one replica
// has added stops at the maximum uint64, and so does the sum of what it has subtracted.
func (c *PNCounter) Add(n int64) *PNCounter {
	up, down := uint64(n), uint64(0)
	if n < 0 {
		up, down = 0, -uint64(n) // also correct for the minimum int64
	}
	if c.parent != nil {
		c.parent.store.(*dotCounts).add(c.parent, up, down)
	}
	return &PNCounter{counts: counts{parts: c.counts.add(up, down, new([1]count))}}
}

// Value returns the sum, or the nearest int64 if it is out of range.
func (c *PNCounter) Value() int64 {
	up, down := c.counts.totals()
	sum := up.minus(down)
	switch {
	case sum.high == 0 && sum.low <= math.MaxInt64, sum.high == math.MaxUint64 && sum.low > math.MaxInt64:
		return int64(sum.low)
	case int64(sum.high) < 0:
		return math.MinInt64
	}
	return math.MaxInt64
}

// Merge merges another state or delta into c and reports whether c has changed.
func (c *PNCounter) Merge(other *PNCounter) (changed bool) {
	mustNotBeInMap(c.parent, mergedWithMap)
	return c.counts.merge(&other.counts)
}

// Seen returns for each replica a number that grows with its changes. Send this clock to a
// peer, which passes it to Since to get the changes that are missing here.
func (c *PNCounter) Seen() vclock.Clock { return clockOf(c.counts.parts, (*count).version) }

// Since returns a delta with all changes that a peer with this clock lacks.
func (c *PNCounter) Since(known vclock.Clock) *PNCounter {
	return &PNCounter{counts: c.counts.since(known)}
}

// Combine adds up the counts of several replicas under a single name, so that the counter does
// not grow with every deployment, and returns the delta. isGone must return true only for
// replicas that have stopped forever and whose changes have all arrived here. Either call
// Combine on one replica only, or with the same isGone on all. See "Old replicas" in the package
// documentation for the names that isGone gets.
//
// A mistake cannot be undone. Changes that arrive later are lost. If a replica that was only cut
// off counts as gone, the counts of the other combined replicas can be lost too. Calls with
// different lists can lose counts, or add them twice.
func (c *PNCounter) Combine(isGone func(replica string) bool) *PNCounter {
	if c.parent != nil {
		c.parent.mustBeWritable()
		c.parent.store.(*dotCounts).combineReplicas(c.parent, isGone)
	}
	return &PNCounter{counts: c.counts.combine(isGone)}
}

// Prune forgets the names of combined replicas for which keep returns false, and returns how
// many it forgot. Do this only when every replica has merged the delta of Combine, and when no
// state, delta or backup from before is merged afterwards. Otherwise their counts are added again.
func (c *PNCounter) Prune(keep func(replica string) bool) (pruned int) { return c.counts.prune(keep) }

// Err returns a *ReuseError, like [GCounter.Err].
func (c *PNCounter) Err() error { return c.counts.err() }

// AppendBinary appends the encoding of c to b, like [GCounter.AppendBinary].
func (c *PNCounter) AppendBinary(b []byte) ([]byte, error) {
	return c.counts.appendBinary(b, kindPNCounter)
}

// MarshalBinary returns the encoding of c, like AppendBinary.
func (c *PNCounter) MarshalBinary() ([]byte, error) { return c.AppendBinary(nil) }

// UnmarshalBinary replaces c by what AppendBinary encoded, like
// [GCounter.UnmarshalBinary].
func (c *PNCounter) UnmarshalBinary(data []byte) error {
	mustNotBeInMap(c.parent, decodedWithMap)
	return c.counts.unmarshalBinary(data, kindPNCounter)
}

// MarshalJSON returns an object with the value and the state, such as
// {"value":-5,"state":"AQsA..."}. UnmarshalJSON needs only the state.
func (c PNCounter) MarshalJSON() ([]byte, error) { return marshalJSON(&c) }

// UnmarshalJSON replaces c by what MarshalJSON encoded, like UnmarshalBinary.
func (c *PNCounter) UnmarshalJSON(data []byte) error { return unmarshalJSON(c, data) }

// String returns the value as JSON, such as -5.
func (c PNCounter) String() string { return valueText(&c) }

func (c *PNCounter) valueJSON() ([]byte, error) {
	return strconv.AppendInt(nil, c.Value(), 10), nil
}

func (*PNCounter) newEmpty() *PNCounter { return new(PNCounter) }
func (*PNCounter) newStore() dotStore   { return new(dotCounts) }

func (*PNCounter) viewOf(parent *causalCRDT) *PNCounter {
	view := counts{identity: parent.shared.identity, parts: parent.store.(*dotCounts).totals()}
	return &PNCounter{counts: view, parent: parent}
}
