// Package s3fifo is a map with a limit in bytes that evicts by S3-FIFO (Yang et al., "FIFO queues
// are all you need for cache eviction", SOSP 2023).
//
// A new key enters a small queue. If it is read there, it moves on to the main queue. Otherwise only
// its hash is remembered, so that it enters the main queue if it returns soon. A key at the end of
// the main queue gets another round for each read, up to maxReads. Before any of this, the keys
// that have expired make room.
package s3fifo

import (
	"container/heap"
	"hash/maphash"
	"math"
	"sync/atomic"
	"time"
)

const maxReads = 3

// A Store must be changed by one goroutine at a time. Get may run concurrently with everything.
type Store[V any] struct {
	seed  maphash.Seed
	table atomic.Pointer[table[V]]
	limit int64

	small, main queue[V]
	byExpiry    expiryHeap[V]
	evictions   uint64
}

type node[V any] struct {
	hash     uint64
	key      string
	inBucket atomic.Pointer[node[V]] // the next node of the same bucket
	value    V
	reads    atomic.Int32

	// The small types keep a node of package cache at 128 bytes.
	heapIndex    uint32
	size         uint32
	inMain       bool
	older, newer *node[V]
}

// New returns an empty Store that holds at most limit bytes. expiresAt returns the time from which
// a value is evicted before all others, on the clock that Put gets. Get still returns such a value.
func New[V any](limit int64, expiresAt func(*V) time.Duration) *Store[V] {
	s := &Store[V]{seed: maphash.MakeSeed(), limit: limit}
	s.byExpiry.expiresAt = expiresAt
	s.Clear()
	return s
}

// Get returns the value of a key, or nil, and counts the read. During a concurrent Put it can return
// nil although the key is there.
func (s *Store[V]) Get(key string) *V {
	n := s.find(key)
	if n == nil {
		return nil
	}
	if reads := n.reads.Load(); reads < maxReads {
		n.reads.Store(reads + 1)
	}
	return &n.value
}

// Peek is like Get, but does not count the read.
func (s *Store[V]) Peek(key string) *V {
	if n := s.find(key); n != nil {
		return &n.value
	}
	return nil
}

func (s *Store[V]) find(key string) *node[V] {
	return s.table.Load().find(maphash.String(s.seed, key), key)
}

// Put replaces the value of a key. If size exceeds the limit or 4 GiB, it only deletes the old value.
func (s *Store[V]) Put(key string, value V, size int64, now time.Duration) {
	n := &node[V]{hash: maphash.String(s.seed, key), key: key, value: value, size: uint32(size)}
	t := s.table.Load()
	n.inMain = t.wasEvicted(n.hash)
	if old := t.find(n.hash, key); old != nil {
		n.inMain = old.inMain
		n.reads.Store(old.reads.Load())
		s.remove(old)
	}
	if size > min(s.limit, math.MaxUint32) {
		return
	}
	for s.Bytes()+size > s.limit {
		s.evictOrMove(now)
	}
	t.add(n)
	s.queueOf(n).push(n)
	heap.Push(&s.byExpiry, n)
	if s.Len() > len(t.buckets)/2 {
		s.table.Store(t.grow())
	}
}

// ExpiryChanged must follow a change of what expiresAt returns for the value of a key.
func (s *Store[V]) ExpiryChanged(key string) {
	if n := s.find(key); n != nil {
		heap.Fix(&s.byExpiry, int(n.heapIndex))
	}
}

func (s *Store[V]) evictOrMove(now time.Duration) {
	if n := s.byExpiry.nodes[0]; now >= s.byExpiry.expiresAt(&n.value) {
		s.table.Load().rememberEvicted(n.hash)
		s.remove(n)
		s.evictions++
		return
	}
	q := &s.main
	if s.small.bytes > s.limit/10 || q.oldest == nil {
		q = &s.small
	}
	n := q.oldest
	if reads := n.reads.Load(); reads > 0 {
		n.reads.Store(reads - 1)
		q.remove(n)
		n.inMain = true
		s.main.push(n)
		return
	}
	if !n.inMain {
		s.table.Load().rememberEvicted(n.hash)
	}
	s.remove(n)
	s.evictions++
}

// Delete removes a key.
func (s *Store[V]) Delete(key string) {
	if n := s.find(key); n != nil {
		s.remove(n)
	}
}

func (s *Store[V]) remove(n *node[V]) {
	s.table.Load().remove(n)
	s.queueOf(n).remove(n)
	heap.Remove(&s.byExpiry, int(n.heapIndex))
}

func (s *Store[V]) queueOf(n *node[V]) *queue[V] {
	if n.inMain {
		return &s.main
	}
	return &s.small
}

// Clear removes all keys.
func (s *Store[V]) Clear() {
	s.table.Store(newTable[V](16))
	s.small, s.main, s.byExpiry.nodes = queue[V]{}, queue[V]{}, nil
}

// Len returns the number of keys.
func (s *Store[V]) Len() int { return s.byExpiry.Len() }

// Bytes returns the sum of their sizes.
func (s *Store[V]) Bytes() int64 { return s.small.bytes + s.main.bytes }

// Evictions returns how many keys were removed to make room.
func (s *Store[V]) Evictions() uint64 { return s.evictions }

// A queue links the nodes themselves, because container/list would add 48 bytes to each.
type queue[V any] struct {
	oldest, newest *node[V]
	bytes          int64
}

func (q *queue[V]) push(n *node[V]) {
	n.older = q.newest
	if q.newest == nil {
		q.oldest = n
	} else {
		q.newest.newer = n
	}
	q.newest = n
	q.bytes += int64(n.size)
}

func (q *queue[V]) remove(n *node[V]) {
	if n.older == nil {
		q.oldest = n.newer
	} else {
		n.older.newer = n.newer
	}
	if n.newer == nil {
		q.newest = n.older
	} else {
		n.newer.older = n.older
	}
	n.older, n.newer = nil, nil
	q.bytes -= int64(n.size)
}
