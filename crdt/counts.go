package crdt

import (
	"encoding/binary"
	"math"
	"math/bits"
	"slices"

	"github.com/parley-go/parley/vclock"
)

// counts is the state of GCounter and PNCounter: how much each replica has counted up
// and down. Both numbers only grow, so of two versions the higher one is the later one.
type counts struct {
	identity
	parts []count
	// combined lists the replicas whose counts were added to another part by combine. The
	// names are needed until no state contains their original parts.
	combined []string
	recorder *recorder[counts]
	ownIndex int // where this replica's part was last found; only a hint
}

// A count is the part of one replica. It is never zero.
type count struct {
	replica  string
	up, down uint64
}

func (c *count) name() string { return c.replica }
func (c *count) empty() count { return count{replica: c.replica} }

func (c *count) merge(theirs *count) (changed bool) {
	changed = theirs.up > c.up || theirs.down > c.down
	c.up, c.down = max(c.up, theirs.up), max(c.down, theirs.down)
	return changed
}

// add counts for this replica and returns the parts of the delta, which hold its whole count. They
// are in the buffer, so that a caller that ignores the delta allocates nothing.
func (c *counts) add(up, down uint64, buffer *[1]count) (delta []count) {
	own := count{replica: c.startChange(up > 0 || down > 0)}
	i, found := c.findOwnPart()
	if found {
		own = c.parts[i]
	}
	own.up, own.down = addSaturating(own.up, up), addSaturating(own.down, down)
	switch {
	case own.up == 0 && own.down == 0:
		return nil
	case found:
		c.parts[i] = own
	default:
		c.parts = slices.Insert(c.parts, i, own)
	}
	if c.recorder != nil {
		c.recorder.add(counts{parts: []count{own}})
	}
	buffer[0] = own
	return buffer[:]
}

func (c *counts) findOwnPart() (i int, found bool) {
	if c.ownIndex < len(c.parts) && c.parts[c.ownIndex].replica == c.replica {
		return c.ownIndex, true
	}
	c.ownIndex, found = findPart(c.parts, c.replica)
	return c.ownIndex, found
}

func (c *counts) merge(other *counts) (changed bool) {
	c.recorder.add(*other)
	ownCounter := c.ownCounter()
	theirParts := other.parts
	if len(c.combined)+len(other.combined) > 0 {
		for _, replica := range other.combined {
			if i, found := slices.BinarySearch(c.combined, replica); !found {
				c.combined = slices.Insert(c.combined, i, replica)
				changed = true
			}
		}
		c.parts = c.withoutCombined(c.parts)
		theirParts = c.withoutCombined(theirParts)
		c.renewIDIfCombined()
	}
	merged, partsChanged := mergeParts(c.parts, theirParts)
	c.parts = merged
	c.checkReuse(ownCounter, c.ownCounter())
	return changed || partsChanged
}

// renewIDIfCombined makes the next change draw a new ID if a call of Combine has wrongly
// treated this replica as gone.
func (c *counts) renewIDIfCombined() {
	if _, isCombined := slices.BinarySearch(c.combined, c.replica); isCombined {
		c.replica = ""
	}
}

func (c *counts) withoutCombined(parts []count) []count {
	return slices.DeleteFunc(slices.Clone(parts), func(part count) bool {
		_, isCombined := slices.BinarySearch(c.combined, part.replica)
		return isCombined
	})
}

// combine adds up the counts of the replicas that are gone. It stores the sum under the
// name that sorts last. So all replicas that combine the same ones get the same result.
func (c *counts) combine(isGone func(replica string) bool) (delta counts) {
	var sum count
	for _, part := range c.parts {
		if part.replica != c.replica && askIsGone(isGone, part.replica) {
			if sum.replica != "" {
				delta.combined = append(delta.combined, sum.replica)
			}
			sum = count{part.replica, addSaturating(sum.up, part.up), addSaturating(sum.down, part.down)}
		}
	}
	if len(delta.combined) > 0 {
		delta.parts = []count{sum}
		c.merge(&delta)
	}
	return delta
}

func (c *counts) prune(keep func(replica string) bool) (pruned int) {
	before := len(c.combined)
	c.combined = slices.DeleteFunc(c.combined, func(replica string) bool { return !askKeep(keep, replica) })
	return before - len(c.combined)
}

// version returns a number that grows with every change of the replica.
func (c *count) version() uint64 { return addSaturating(c.up, c.down) }

func (c *counts) since(known vclock.Clock) (newer counts) {
	newer.combined = slices.Clone(c.combined)
	for _, part := range c.parts {
		if !isKnown(known, part.replica, part.version()) {
			newer.parts = append(newer.parts, part)
		}
	}
	return newer
}

func (c *counts) ownCounter() uint64 {
	if i, found := findPart(c.parts, c.replica); found {
		return c.parts[i].version()
	}
	return 0
}

// totals returns what all replicas have counted.
func (c *counts) totals() (up, down uint128) {
	for _, part := range c.parts {
		up.add(part.up)
		down.add(part.down)
	}
	return up, down
}

func (c *counts) appendBinary(b []byte, kind byte) ([]byte, error) {
	b = binary.AppendUvarint(append(b, format, kind), uint64(len(c.parts)))
	for _, part := range c.parts {
		b = appendBytes(b, part.replica)
		b = binary.AppendUvarint(b, part.up)
		if kind == kindPNCounter {
			b = binary.AppendUvarint(b, part.down)
		}
	}
	b = binary.AppendUvarint(b, uint64(len(c.combined)))
	for _, replica := range c.combined {
		b = appendBytes(b, replica)
	}
	return b, nil
}

// unmarshalBinary replaces c by what appendBinary encoded.
func (c *counts) unmarshalBinary(data []byte, kind byte) error {
	r := newReader(data, kind)
	decoded := counts{parts: make([]count, 0, r.count(3))}
	name := ""
	for range cap(decoded.parts) {
		name = r.nameAfter(name)
		part := count{replica: name, up: r.uint64()}
		if kind == kindPNCounter {
			part.down = r.uint64()
		}
		if part.up == 0 && part.down == 0 {
			r.fail(corrupt("a replica without a count"))
		}
		decoded.parts = append(decoded.parts, part)
	}
	if len(r.data) > 0 { // release 1 ends here
		name = ""
		for range r.count(2) {
			name = r.nameAfter(name)
			decoded.combined = append(decoded.combined, name)
		}
	}
	if len(decoded.withoutCombined(decoded.parts)) < len(decoded.parts) {
		r.fail(corrupt("a replica is combined and has a count"))
	}
	if err := r.end(); err != nil {
		return err
	}
	decoded.identity = newIdentity(c.name)
	decoded.renewIDIfCombined()
	*c = decoded
	return nil
}

// A uint128 holds a sum of counts without overflow.
type uint128 struct{ high, low uint64 }

func (s *uint128) add(n uint64) {
	low, carry := bits.Add64(s.low, n, 0)
	s.high, s.low = s.high+carry, low
}

// minus returns s-t in two's complement: the highest bit is the sign.
func (s uint128) minus(t uint128) uint128 {
	low, borrow := bits.Sub64(s.low, t.low, 0)
	high, _ := bits.Sub64(s.high, t.high, borrow)
	return uint128{high, low}
}

// addSaturating returns x+y, or the maximum if that overflows.
func addSaturating(x, y uint64) uint64 {
	sum, carry := bits.Add64(x, y, 0)
	if carry > 0 {
		return math.MaxUint64
	}
	return sum
}
