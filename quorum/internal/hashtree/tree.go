// Package hashtree lets two nodes find the keys in which they differ, by comparing the sums
// of ever smaller ranges of key hashes.
package hashtree

import (
	"math"
	"slices"
	"sort"

	"github.com/parley-go/parley/ring"
)

const (
	FanOut   = 16 // children of a range
	MaxDepth = 16 // a range of this depth is a single hash
	leafSize = 32 // a range with more keys is split
	pageSize = 256
)

// A Prefix is the range of the hashes that begin with some hexadecimal digits.
type Prefix struct {
	Digits uint64
	Depth  int // number of digits
}

// Child returns one of the FanOut parts of p.
func (p Prefix) Child(i int) Prefix { return Prefix{p.Digits<<4 | uint64(i), p.Depth + 1} }

func (p Prefix) span() ring.Span {
	start := p.Digits << (64 - 4*p.Depth)
	return ring.Span{Start: start, End: start | math.MaxUint64>>(4*p.Depth)}
}

// overlapping returns those of the sorted spans that overlap s.
func overlapping(spans []ring.Span, s ring.Span) []ring.Span {
	spans = spans[sort.Search(len(spans), func(i int) bool { return spans[i].End >= s.Start }):]
	return spans[:sort.Search(len(spans), func(i int) bool { return spans[i].Start > s.End })]
}

// Clip returns the parts of the sorted spans that are in p.
func (p Prefix) Clip(spans []ring.Span) []ring.Span {
	s := p.span()
	spans = slices.Clone(overlapping(spans, s))
	if last := len(spans) - 1; last >= 0 {
		spans[0].Start, spans[last].End = max(spans[0].Start, s.Start), min(spans[last].End, s.End)
	}
	return spans
}

// An Entry describes one record.
type Entry struct {
	Key     string
	hash    uint64 // of the key: its position on the ring
	Digest  uint64 // of the key and the whole record
	Time    int64
	Deleted bool
}

func (e *Entry) isIn(spans []ring.Span) bool {
	return len(overlapping(spans, ring.Span{Start: e.hash, End: e.hash})) > 0
}

// A Tree has the sums of the digests of a node's records, in a tree of ranges. A
// write changes one sum on each level. The one tree gives the sum of any set of spans,
// so that it serves all peers and all epochs. The zero Tree is empty. A Tree is not safe
// for concurrent use.
type Tree struct {
	root             node
	keys, tombstones int
}

// A node has either children or entries.
type node struct {
	sum      uint64
	children *[FanOut]node
	entries  []Entry
}

// Set adds an entry, or replaces that of the same key.
func (x *Tree) Set(key string, digest uint64, time int64, deleted bool) {
	x.replace(key, Entry{key, ring.Hash(key), digest, time, deleted})
}

// Remove removes the entry of a key, if there is one.
func (x *Tree) Remove(key string) { x.replace(key, Entry{hash: ring.Hash(key)}) }

func (x *Tree) replace(key string, e Entry) {
	x.addCount(x.root.replace(0, key, e), -1)
	x.addCount(e, 1)
}

func (x *Tree) addCount(e Entry, n int) {
	if e.Deleted {
		x.tombstones += n
	} else if e.Key != "" {
		x.keys += n
	}
}

// Counts returns the numbers of values and of tombstones.
func (x *Tree) Counts() (keys, tombstones int) {
	return x.keys, x.tombstones
}

// replace replaces the entry of a key by e, or removes it if e has no key.
func (n *node) replace(depth int, key string, e Entry) (old Entry) {
	if len(n.entries) >= leafSize && depth < MaxDepth {
		entries := n.entries
		*n = node{children: new([FanOut]node)}
		for _, moved := range entries {
			n.replace(depth, moved.Key, moved)
		}
	}
	if n.children != nil {
		old = n.children[e.hash>>(60-4*depth)%FanOut].replace(depth+1, key, e)
	} else {
		i := sort.Search(len(n.entries), func(i int) bool {
			return n.entries[i].hash > e.hash || n.entries[i].hash == e.hash && n.entries[i].Key >= key
		})
		if i < len(n.entries) && n.entries[i].Key == key {
			old = n.entries[i]
			n.entries = slices.Delete(n.entries, i, i+1)
		}
		if e.Key != "" {
			n.entries = slices.Insert(n.entries, i, e)
		}
	}
	n.sum += e.Digest - old.Digest
	return old
}

// Sum returns the sum of the digests in the sorted spans.
func (x *Tree) Sum(spans []ring.Span) uint64 {
	return x.root.sumOf(Prefix{}, spans)
}

func (n *node) sumOf(p Prefix, spans []ring.Span) (sum uint64) {
	all := p.span()
	switch spans = overlapping(spans, all); {
	case len(spans) == 0:
	case spans[0].Start <= all.Start && spans[0].End >= all.End:
		return n.sum
	case n.children != nil:
		for i := range FanOut {
			sum += n.children[i].sumOf(p.Child(i), spans)
		}
	default:
		for i := range n.entries {
			if n.entries[i].isIn(spans) {
				sum += n.entries[i].Digest
			}
		}
	}
	return sum
}

// List returns the entries in the sorted spans, in the order of their hashes. It stops
// at the end of a leaf as soon as it has more than limit.
func (x *Tree) List(spans []ring.Span, limit int) []Entry {
	return x.root.appendEntries(nil, Prefix{}, spans, limit)
}

func (n *node) appendEntries(entries []Entry, p Prefix, spans []ring.Span, limit int) []Entry {
	if spans = overlapping(spans, p.span()); len(spans) == 0 {
		return entries
	}
	for i := range n.entries {
		if n.entries[i].isIn(spans) {
			entries = append(entries, n.entries[i])
		}
	}
	for i := 0; n.children != nil && i < FanOut && len(entries) <= limit; i++ {
		entries = n.children[i].appendEntries(entries, p.Child(i), spans, limit)
	}
	return entries
}

// Page returns some entries from the hash start on. next is the start of the following page,
// or 0 after the last one.
func (x *Tree) Page(start uint64) (page []Entry, next uint64) {
	page = x.List([]ring.Span{{Start: start, End: math.MaxUint64}}, pageSize)
	if len(page) <= pageSize {
		return page, 0
	}
	return page, page[len(page)-1].hash + 1
}

// A Summary describes a range: by its keys if there are few, and otherwise by the sums
// of its children.
type Summary struct {
	Sums    []uint64
	Entries []Entry
}

// Summarize returns the summary of the keys that are both in p and in the spans.
func (x *Tree) Summarize(p Prefix, spans []ring.Span) Summary {
	if entries := x.List(p.Clip(spans), leafSize); len(entries) <= leafSize || p.Depth == MaxDepth {
		return Summary{Entries: entries}
	}
	sums := make([]uint64, FanOut)
	for i := range sums {
		sums[i] = x.Sum(p.Child(i).Clip(spans))
	}
	return Summary{Sums: sums}
}

// Get returns the entry of a key, or the zero Entry.
func (x *Tree) Get(key string) Entry {
	n := &x.root
	for hash := ring.Hash(key); n.children != nil; hash <<= 4 {
		n = &n.children[hash>>60]
	}
	if i := slices.IndexFunc(n.entries, func(e Entry) bool { return e.Key == key }); i >= 0 {
		return n.entries[i]
	}
	return Entry{}
}

// Share returns the fraction of all hashes that p has.
func (p Prefix) Share() float64 { return math.Ldexp(1, -4*p.Depth) }
