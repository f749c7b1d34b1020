package core

import "github.com/parley-go/parley/quorum/internal/placement"

// MaxTime is the highest Time of a record.
const MaxTime = 1 << 62

// Marks are the watermarks that decide when tombstones are removed. Each is a Time, and
// applies to the records that are older. They advance one after the other, and only while
// all members are in contact. Only WriteFloor depends on the clocks, so a wrong clock can
// delay the removal, but cannot bring a value back.
type Marks struct {
	WriteFloor int64 // the node refuses new writes before it
	Drained    int64 // all older writes have ended, and the node has only keys that it owns
	Settled    int64 // older writes have ended on all members, and the node has copied all older tombstones
	Purged     int64 // all members have settled, so tombstones are removed
}

// firstMarks has a floor, so that the cleaner's first pass raises Drained above 0.
func firstMarks() Marks { return Marks{WriteFloor: 1} }

// Marks returns those of this node.
func (s *State) Marks() Marks { return s.marks }

// IsOutdated reports whether the node may have values whose tombstones other nodes have
// removed. This happens to an old backup, and to a removed node that is added again.
// Other nodes ignore its old records, and repair replaces them.
func (m Marks) IsOutdated() bool { return m.Settled < m.Purged }

// IsPurged reports whether a record is a tombstone that nodes need not keep.
func (m Marks) IsPurged(t int64, deleted bool) bool { return deleted && t < m.Purged }

// AcceptsCopy reports whether this node may store a record with the Time t from a node with
// the given Settled mark. The result is false if the sender could have missed a deletion.
func (m Marks) AcceptsCopy(t, settled int64) bool { return t >= m.Purged || settled >= m.Purged }

// AcceptsWrite reports whether this node may store a new write with the Time t.
func (m Marks) AcceptsWrite(t int64) bool { return t >= m.WriteFloor }

// AcceptsWriteBack is like AcceptsCopy, for a record that arrives outside of repair. A value
// that has expired before WriteFloor counts as deleted.
func (m Marks) AcceptsWriteBack(t int64, deleted bool, settled int64) bool {
	if m.AcceptsWrite(t) {
		return true
	}
	if deleted && t >= settled {
		return false // this tombstone could be removed before all owners have copied it
	}
	return m.AcceptsCopy(t, settled)
}

// KnowsMarks reports whether the node knows the marks of the cluster. A node that starts
// empty or from a backup learns them from a member of the old epoch.
func (s *State) KnowsMarks() bool {
	return onEitherSide(s.recovered) ||
		s.anyPeer(func(p *Peer) bool { return p.Report != nil && s.view.Epochs[placement.Old].Has(p.Name) })
}

// advanceMarks raises the marks as far as the reports of all members allow.
func (s *State) advanceMarks(expired int64) {
	m := &s.marks
	if s.view.Phase != placement.Stable || !s.recovered[placement.New] || m.Drained == 0 {
		return
	}
	floor, settled, purged := expired, m.Drained, min(m.Settled, m.Drained)
	for p := range s.Peers {
		r := p.Copied
		if r == nil || !r.Recovered[placement.New] || r.Drained == 0 {
			return
		}
		floor, settled, purged = min(floor, r.Expired), min(settled, r.Drained), min(purged, r.Settled, r.Drained)
	}
	m.WriteFloor, m.Settled, m.Purged = max(m.WriteFloor, floor), max(m.Settled, settled), max(m.Purged, purged)
}
