package ring

import (
	"slices"

	"github.com/parley-go/parley/internal/opaque"
)

// A Partitioner decides which node holds a key. [Ring], [Snapshot], [Maglev],
// [Jump], [Rendezvous], [Modulo], [Range], [Directory] and [Plan] implement it, and
// all of them are safe for concurrent use.
type Partitioner interface {
	// Owner returns the name of the node that holds a key. If no node does, ok is
	// false.
	Owner(key string) (name string, ok bool)
}

// Modulo assigns a key by the remainder of its hash. It is simple and even, but
// when one of n nodes joins or leaves, almost every key moves. Use it if the number
// of nodes never changes.
type Modulo struct {
	OpaqueModulo opaque.Field // always nil; makes an encoder fail that would lose the state

	noJSON
	names []string
}

// NewModulo returns a Modulo over names, whose order matters. A name that occurs
// twice gets twice the keys.
func NewModulo(names []string) *Modulo { return &Modulo{names: slices.Clone(names)} }

// Owner returns the node of a key. If there are no nodes, ok is false.
func (m *Modulo) Owner(key string) (name string, ok bool) {
	if len(m.names) == 0 {
		return "", false
	}
	return m.names[Hash(key)%uint64(len(m.names))], true
}

// Jump assigns keys by jump consistent hashing (Lamping and Veach, 2014). It
// spreads keys evenly and needs no memory. Add and remove nodes only at the end of
// the list: appending one to n-1 nodes moves 1/n of the keys, all to the new node,
// while removing one from the middle also moves the keys of all nodes behind it.
// Use it for numbered shards.
type Jump struct {
	OpaqueJump opaque.Field // always nil; makes an encoder fail that would lose the state

	noJSON
	names []string
}

// NewJump returns a Jump over names, whose order matters. A name that occurs twice
// gets twice the keys.
func NewJump(names []string) *Jump { return &Jump{names: slices.Clone(names)} }

// Owner returns the node of a key. If there are no nodes, ok is false.
func (j *Jump) Owner(key string) (name string, ok bool) {
	if len(j.names) == 0 {
		return "", false
	}
	return j.names[jumpHash(Hash(key), len(j.names))], true
}

// jumpHash returns the bucket of a hash, from 0 to buckets-1. When bucket number i
// is added, a key jumps to it with probability 1/i. Instead of trying every i, the
// function draws the next jump from a random number generator that is seeded with
// the hash.
func jumpHash(hash uint64, buckets int) int {
	const (
		multiplier = 2862933555777941757 // of the generator in the paper
		unit       = 1 << 31
	)
	bucket, next := int64(0), int64(0)
	for next < int64(buckets) {
		bucket = next
		hash = hash*multiplier + 1
		random := float64(hash>>33 + 1) // 1 to unit
		next = int64(float64(bucket+1) * (unit / random))
	}
	return int(bucket)
}
