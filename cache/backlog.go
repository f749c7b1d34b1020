package cache

import (
	"math"
	"time"
)

// A span selects recent keys by the times from which they count.
type span struct {
	own      time.Duration // the keys that this node has invalidated
	received time.Duration // the keys that other nodes have invalidated here
}

// never selects no keys.
const never time.Duration = math.MaxInt64

// notBefore leaves out the keys from before a time.
func (s span) notBefore(at time.Duration) span {
	return span{own: max(s.own, at), received: max(s.received, at)}
}

// keysIn returns the keys of a span. A key may occur more than once.
func (all *invalidations) keysIn(s span, now time.Duration) keySet {
	own, received := all.recent.since(s.own, now), all.received.since(s.received, now)
	if own.all || received.all {
		return allKeys()
	}
	return keySet{list: append(own.list, received.list...)}
}

// countIn returns the length of keysIn without building it. The set of all keys counts as one.
func (all *invalidations) countIn(s span, now time.Duration) int {
	return all.recent.countSince(s.own, now) + all.received.countSince(s.received, now)
}

// A backlog is the keys that a peer still has to drop. Cache.mu guards it.
type backlog struct {
	span
	// added counts the calls of add. confirmed is what added was before the peer last dropped the keys.
	added, confirmed uint64
}

// maxShortBacklog is the number of keys that are sent without knowing whether the peer answers. A
// longer backlog is not even built before, so a peer that is down costs the same however much it misses.
const maxShortBacklog = 32

const anyBacklog = math.MaxInt

func (b *backlog) isEmpty() bool { return b.added == b.confirmed }

func (b *backlog) add(s span) {
	if !b.isEmpty() {
		s = span{own: min(s.own, b.own), received: min(s.received, b.received)}
	}
	b.span = s
	b.added++
}

// confirm notes that the peer has dropped the keys of an earlier copy of b.
func (b *backlog) confirm(sent backlog) { b.confirmed = max(b.confirmed, sent.added) }

// queueSecondRound follows a first round that a peer has got late. Meanwhile, any other node may have
// fetched old values from that peer. It needs c.mu.
func (c *Cache) queueSecondRound(late *peer, s span) {
	keys := c.invalidations.keysIn(s, c.now())
	if keys.isEmpty() {
		return
	}
	c.drop(dropCopies, keys)
	for _, p := range c.members.peers {
		if p != late {
			p.oldCopies.add(s)
		}
	}
	for i := range c.members.former {
		c.members.former[i].oldCopies.add(s)
	}
}
