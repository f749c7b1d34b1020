package shared

import (
	"cmp"
	"slices"
	"time"

	"github.com/parley-go/parley/internal/wait"
)

// An endingLease is a lease with unused tokens that ends before the next tick of run.
type endingLease struct {
	key string // not the state, because findOrAdd can remove that and add a new one
	at  time.Duration
}

// returnLeases gives back the tokens of the keys that have been unused for at least minIdle.
// The result lists the other leases that end before the next tick.
func (l *Limiter) returnLeases(now, minIdle time.Duration, s *shard) (ending []endingLease) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, k := range s.list {
		if n := k.returnUnused(now, minIdle); n > 0 {
			l.endLease(s, k, n)
		} else if k.held > 0 && k.expiresAt-now < l.tickInterval() {
			ending = append(ending, endingLease{k.key, k.expiresAt})
		}
	}
	return ending
}

// returnAtEnd waits for the end of each lease, and gives back its tokens unless it was renewed.
// The next tick can be too late, because the owner waits for only an eighth of a lease longer.
func (l *Limiter) returnAtEnd(ending []endingLease) {
	slices.SortStableFunc(ending, func(a, b endingLease) int { return cmp.Compare(a.at, b.at) })
	for _, e := range ending {
		if wait.Sleep(l.ctx, e.at-l.now()) != nil {
			return
		}
		l.returnIfEnded(e.key)
	}
}

// returnIfEnded gives back the tokens of a key whose lease has ended.
func (l *Limiter) returnIfEnded(key string) {
	s := l.shard(key)
	s.mu.Lock()
	defer s.mu.Unlock()
	k := s.keys[key]
	if k == nil {
		return
	}
	if n := k.returnUnused(l.now(), l.config.Lease); n > 0 {
		l.endLease(s, k, n)
	}
}

// reportIfUsedUp ends a lease that has no tokens left, if the owner's bucket needs the room.
// The caller holds the lock of the shard.
func (l *Limiter) reportIfUsedUp(s *shard, k *leasedKey) {
	if k.isUsedUp() && l.blocksRefill(k) {
		l.endLease(s, k, 0)
	}
}

// blocksRefill reports whether the owner must learn of the used tokens at once. Until it does,
// they keep their place in its bucket. All nodes together may block half of it.
func (l *Limiter) blocksRefill(k *leasedKey) bool {
	members, half := l.members.Load(), int64(l.config.Burst/2)
	if _, isMember := members.Node(l.self); !isMember { // the number of such nodes is unknown
		return k.ownerTokens <= half
	}
	return k.used*int64(members.Len()) > half
}

// endLease tells the owner that the node has used its lease, except for the returned tokens.
// The caller holds the lock of the shard.
func (l *Limiter) endLease(s *shard, k *leasedKey, returned int64) {
	s.stats.Returned += uint64(returned)
	q := request{incarnation: l.incarnation, sequence: l.sequence.Add(1), key: k.key, returned: returned}
	owner := l.owner(k.key)
	if owner == l.self {
		l.handleRequest(l.self, &q)
		return
	}
	service, _ := l.services.of(owner)
	// If the message is lost, the tokens count as used when the lease expires.
	_ = l.config.Transport.Send(owner, service, q.append(nil))
}
