package cache

import (
	"math/rand/v2"
	"sync/atomic"
)

// Stats describes one node. The counts are since Start.
type Stats struct {
	Hits         uint64 // reads that were answered from this node's memory, also for other nodes
	Fetches      uint64 // reads that this node has sent to another one
	Loads        uint64 // calls of Load
	LoadFailures uint64 // loads that ended with an error other than ErrNotFound
	Rejected     uint64 // loads that did not start because of MaxLoads
	Stale        uint64 // times that an expired value was used in place of a load
	Evictions    uint64 // entries that were removed to make room

	Entries int   // including copies and expired entries
	Bytes   int64 // as MaxBytes counts them
	Loading int   // calls of Load that have not returned

	// Unreachable has the members that this node does not ask at present, each with the reason.
	// A silent member appears within 2.5 times PeerTimeout, also on an idle node. With more than five
	// members, that takes the help of the others. If they still reach the member or do not list this
	// node, an idle node needs up to one PeerTimeout more for each member. A node that is cut off needs no help.
	Unreachable map[string]string
}

// Stats returns the present figures.
func (c *Cache) Stats() Stats {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.stats
	s.Hits = c.hits.sum()
	for _, e := range []entries{c.loaded, c.copies} {
		s.Evictions += e.store.Evictions()
		s.Entries += e.store.Len()
		s.Bytes += e.store.Bytes()
	}
	s.Unreachable = map[string]string{}
	for name, p := range c.members.peers {
		if p.problem != nil {
			s.Unreachable[name] = p.problem.Error()
		}
	}
	return s
}

// A stripedCounter spreads its count over cache lines, so that processors rarely wait for each other.
type stripedCounter [32]struct {
	_ [56]byte
	n atomic.Uint64
}

func (c *stripedCounter) increment() { c[rand.N(len(c))].n.Add(1) }

func (c *stripedCounter) sum() (n uint64) {
	for i := range c {
		n += c[i].n.Load()
	}
	return n
}
