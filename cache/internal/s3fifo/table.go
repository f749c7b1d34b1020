package s3fifo

import "sync/atomic"

// A table is a hash table with one writer, and readers that take no lock.
type table[V any] struct {
	buckets []atomic.Pointer[node[V]] // a power of two
	evicted []uint32                  // upper halves of hashes; a later one overwrites an earlier one
}

func newTable[V any](buckets int) *table[V] {
	return &table[V]{make([]atomic.Pointer[node[V]], buckets), make([]uint32, buckets/4)}
}

func (t *table[V]) bucket(hash uint64) *atomic.Pointer[node[V]] {
	return &t.buckets[hash&uint64(len(t.buckets)-1)]
}

func (t *table[V]) find(hash uint64, key string) *node[V] {
	n := t.bucket(hash).Load()
	for n != nil && (n.hash != hash || n.key != key) {
		n = n.inBucket.Load()
	}
	return n
}

func (t *table[V]) add(n *node[V]) {
	bucket := t.bucket(n.hash)
	n.inBucket.Store(bucket.Load())
	bucket.Store(n)
}

// remove leaves the link of n, so that a reader that is at n can continue.
func (t *table[V]) remove(n *node[V]) {
	link := t.bucket(n.hash)
	for link.Load() != n {
		link = &link.Load().inBucket
	}
	link.Store(n.inBucket.Load())
}

// grow moves all nodes to a larger table. Readers of the old one can miss them meanwhile.
func (t *table[V]) grow() *table[V] {
	larger := newTable[V](2 * len(t.buckets))
	for i := range t.buckets {
		for n := t.buckets[i].Load(); n != nil; {
			next := n.inBucket.Load()
			larger.add(n)
			n = next
		}
	}
	return larger
}

func (t *table[V]) rememberEvicted(hash uint64) {
	t.evicted[hash%uint64(len(t.evicted))] = uint32(hash >> 32)
}

func (t *table[V]) wasEvicted(hash uint64) bool {
	return t.evicted[hash%uint64(len(t.evicted))] == uint32(hash>>32)
}
