// Package hashtree lets two nodes find the keys in which they differ, by comparing the sums
// of ever smaller ranges of key hashes.
package hashtree

import (
	"cmp"
	"math"
	"slices"
	"sort"
	"strings"

	"github.com/parley-go/parley/ring"
)

const (
	FanOut   = 16 // children of a range
	MaxDepth = 16 // a range of this depth is a single hash
	LeafSize = 32 // a range with more keys is split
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
func (p Prefix) Clip(spans []ring.Span) []ring.Span { return clip(spans, p.span()) }

// A Tree has the sums of the digests of a node's records, in a tree of ranges. A
// write changes one sum on each level. The one tree gives the sum of any set of spans,
// so that it serves all peers and all epochs. The zero Tree is empty. A Tree is not safe
// for concurrent use.
type Tree struct {
	root   node
	keys   sortedKeys
	totals Totals
}

// A node has either children or entries.
type node struct {
	sum      uint64
	children *[FanOut]node
	entries  []Entry
}

// Set replaces the entry of a key. The zero Entry removes it.
func (x *Tree) Set(key string, e Entry) {
	if e.Key == "" {
		e.Hash = ring.Hash(key)
	}
	old := x.root.replace(0, key, e)
	x.totals.Replace(old, e)
	switch {
	case old.Key == "" && e.Key != "":
		x.keys.add(e.Key)
	case old.Key != "" && e.Key == "":
		x.keys.remove(key)
	}
}

// Totals describes all entries.
func (x *Tree) Totals() Totals { return x.totals }

// replace replaces the entry of a key by e, or removes it if e has no key.
func (n *node) replace(depth int, key string, e Entry) (old Entry) {
	if len(n.entries) >= LeafSize && depth < MaxDepth {
		entries := n.entries
		*n = node{children: new([FanOut]node)}
		for _, moved := range entries {
			n.replace(depth, moved.Key, moved)
		}
	}
	if n.children != nil {
		old = n.children[e.Hash>>(60-4*depth)%FanOut].replace(depth+1, key, e)
	} else {
		i := sort.Search(len(n.entries), func(i int) bool {
			return n.entries[i].Hash > e.Hash || n.entries[i].Hash == e.Hash && n.entries[i].Key >= key
		})
		if i < len(n.entries) && n.entries[i].Key == key {
			old = n.entries[i]
			n.entries = slices.Delete(n.entries, i, i+1)
		}
		if e.Key != "" {
			e.Key = cmp.Or(old.Key, e.Key) // shares the string with Tree.keys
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

// ListKeys is that of an [Index].
func (x *Tree) ListKeys(prefix, from string, limit int) (entries []Entry) {
	for key := range x.keys.from(max(prefix, from)) {
		if len(entries) == limit || !strings.HasPrefix(key, prefix) {
			break
		}
		entries = append(entries, x.Get(key))
	}
	return entries
}

// Get returns the entry of a key, or the zero Entry.
func (x *Tree) Get(key string) Entry {
	n, hash := &x.root, ring.Hash(key)
	for digits := hash; n.children != nil; digits <<= 4 {
		n = &n.children[digits>>60]
	}
	if i := slices.IndexFunc(n.entries, func(e Entry) bool { return e.Hash == hash && e.Key == key }); i >= 0 {
		return n.entries[i]
	}
	return Entry{}
}

// Share returns the fraction of all hashes that p has.
func (p Prefix) Share() float64 { return math.Ldexp(1, -4*p.Depth) }
