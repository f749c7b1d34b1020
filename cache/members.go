package cache

import (
	"fmt"
	"slices"
	"strings"

	"github.com/parley-go/parley/ring"
	"github.com/parley-go/parley/transport"
)

// members is guarded by Cache.mu. The zero value is that of a local cache.
type members struct {
	ring       *ring.Ring
	peers      map[string]*peer // without this node
	former     []string         // the last maxFormer peers that were removed
	isOutsider bool             // this node is no member, so it gets no invalidations, and registers no flights
}

const maxFormer = 1000

// peersFor returns the nodes to ask for a key, in order. At the first nil, this node loads it.
func (m *members) peersFor(key string) (peers [2]*peer) {
	if len(m.peers) > 0 {
		var buf [2]string
		for i, name := range m.ring.Owners(buf[:0], key, len(peers)) {
			peers[i] = m.peers[name]
		}
	}
	return peers
}

// SetMembers replaces the names of the nodes. Their order does not matter, and the nodes need not get
// the list at the same time.
//
// Before this node asks a new member, that member has to drop the keys that this node has recently
// invalidated. A member that returns to the list has to drop all its entries, because it may have
// missed the invalidations of any node. If this node was alone in its list meanwhile, all members
// count as new.
//
// A node that is not in its own list gets no invalidations. So it stores nothing, and each Get
// fetches or loads the key itself.
//
// Errors: ErrInvalid, ErrClosed.
func (c *Cache) SetMembers(names []string) error {
	if c.config.Transport == nil || len(names) == 0 {
		return fmt.Errorf("%w: SetMembers needs Config.Transport and at least one name", ErrInvalid)
	}
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	owners, err := newRing(names)
	if err != nil {
		return fmt.Errorf("%w: members: %w", ErrInvalid, err)
	}
	self := c.config.Transport.Local()

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ctx.Err() != nil {
		return ErrClosed
	}
	old := c.members
	m := members{ring: owners, peers: map[string]*peer{}, former: old.former, isOutsider: !slices.Contains(names, self)}
	for _, name := range names {
		if p := old.peers[name]; p != nil {
			m.peers[name] = p
		} else if name != self {
			m.peers[name] = startPeer(c, name, slices.Contains(old.former, name))
		}
	}
	for name, p := range old.peers {
		if m.peers[name] == nil {
			p.stop()
			m.former = append(m.former, name)
		}
	}
	m.former = m.former[max(0, len(m.former)-maxFormer):]
	if len(m.peers) == 0 { // like a node that has just started, it cannot tell what the others miss
		m.former = nil
	}
	if m.isOutsider != old.isOutsider {
		c.drop(dropEntries, allKeys())
	}
	c.members = m
	return nil
}

func newRing(names []string) (*ring.Ring, error) {
	var nodes []ring.Node
	for _, name := range names {
		if err := transport.CheckName("node", name); err != nil {
			return nil, err
		}
		if name != strings.TrimSpace(name) {
			return nil, fmt.Errorf("%q begins or ends with white space", name)
		}
		nodes = append(nodes, ring.Node{Name: name})
	}
	return ring.New(ring.Config{}, nodes...)
}
