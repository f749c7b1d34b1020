// Package s3fifo is a map with a limit in bytes that evicts by S3-FIFO (Yang et al., "FIFO queues
// are all you need for cache eviction", SOSP 2023).
//
// A new key enters a small queue. If it is read there, it moves on to the main queue. Otherwise only
// its hash is remembered, so that it enters the main queue if it returns soon. A key at the end of
// the main queue gets another round for each read, up to maxReads.
package s3fifo

import (
	"hash/maphash"
	"sync/atomic"
)

const maxReads = 3

// A Store must be changed by one goroutine at a time. Get may run concurrently with everything.
type Store[V any] struct {
	seed  maphash.Seed
	table atomic.Pointer[table[V]]
	limit int64

	small, main queue[V]
	count       int
	evictions   uint64
}

type node[V any] struct {
	hash     uint64
	key      string
	inBucket atomic.Pointer[node[V]] // the next node of the same bucket
	reads    atomic.Int32
	inMain   bool
	value    V

	size         int64
	older, newer *node[V]
}

// New returns an empty Store that holds at most limit bytes.
func New[V any](limit int64) *Store[V] {
	s := &Store[V]{seed: maphash.MakeSeed(), limit: limit}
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

// Put replaces the value of a key. If size exceeds the limit, it only deletes the old value.
func (s *Store[V]) Put(key string, value V, size int64) {
	n := &node[V]{hash: maphash.String(s.seed, key), key: key, value: value, size: size}
	t := s.table.Load()
	n.inMain = t.wasEvicted(n.hash)
	if old := t.find(n.hash, key); old != nil {
		n.inMain = old.inMain
		n.reads.Store(old.reads.Load())
		s.remove(old)
	}
	if size > s.limit {
		return
	}
	for s.Bytes()+size > s.limit {
		s.evictOrMove()
	}
	t.add(n)
	s.queueOf(n).push(n)
	s.count++
	if s.count > len(t.buckets)/2 {
		s.table.Store(t.grow())
	}
}

func (s *Store[V]) evictOrMove() {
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
	s.count--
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
	s.small, s.main, s.count = queue[V]{}, queue[V]{}, 0
}

// Len returns the number of keys.
func (s *Store[V]) Len() int { return s.count }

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
	q.bytes += n.size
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
	q.bytes -= n.size
}
