package tcp

import (
	"errors"
	"maps"
	"slices"
)

// errEvicted ends the connection of a client whose place another peer needs.
var errEvicted = errors.New("evicted, because there are Config.MaxPeers peers")

// makeRoom removes peers until there are fewer than limit, if it can. It begins with those that
// have no connection, and then takes the client that the node has known for the longest time. A
// node that connects may be a member that this one has not dialled yet, so it is never the one to
// be refused while there are clients. The caller has to end the connection that makeRoom returns.
func makeRoom(peers map[string]*peer, limit int) (evicted *conn) {
	maps.DeleteFunc(peers, func(_ string, p *peer) bool { return p.removeIfUnused(keepPeer) })
	for name, p := range peers {
		if len(peers) >= limit && p.removeIfUnused(0) {
			delete(peers, name)
		}
	}
	if len(peers) < limit {
		return nil
	}
	oldestFirst := slices.SortedFunc(maps.Values(peers), func(a, b *peer) int { return a.knownSince.Compare(b.knownSince) })
	for _, p := range oldestFirst {
		incoming, removed := p.removeIfClient()
		if removed {
			delete(peers, p.name)
			return incoming
		}
	}
	return nil
}

// removeIfClient marks the peer as removed if it is a client and none of its one-way messages is
// being handled. incoming is its connection, or nil.
func (p *peer) removeIfClient() (incoming *conn, removed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.member.Load() || p.outgoing.Load() != nil {
		return nil, false
	}
	select {
	case p.deliveryLock <- struct{}{}: // is never released, because later messages belong to a new peer
		p.removed = true
		return p.incoming, true
	default:
		return nil, false
	}
}
