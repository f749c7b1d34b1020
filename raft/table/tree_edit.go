package table

// This file decides the shape of a tree, and where its leaves end. No result and no byte of a snapshot depends on that.

import (
	"math"
	"strings"
)

// allShared makes edit change no node.
const allShared = math.MaxUint64

// edit returns a tree in which the writes are set, or their keys deleted, one after the other. Neighbours in
// ascending order share one copy of their leaf. A leaf is split if it exceeds limit.
//
// The nodes whose newest is above shared are changed in place, so the writes of a batch copy the top of the tree
// only once. No tree that is still needed may have a row that is newer than shared.
func (t *tree) edit(writes []row, shared uint64, limit int64) *tree {
	for len(writes) > 0 {
		old, next := t.leafFor(&writes[0], limit)
		n := 1
		if old != noLeaf {
			n = countNeighbours(writes, next, limit)
		}
		t = t.renew(old, next, old.with(writes[:n]), shared, limit)
		writes = writes[n:]
	}
	return t
}

// leafFor returns the leaf that takes a write, or noLeaf, and the leaf after that. A key between two leaves can go
// into either, so descending keys behind a large row are packed too.
func (t *tree) leafFor(w *row, limit int64) (l, next *leaf) {
	l, next = t.around(w.key)
	if l != nil && !l.staysAlone(w, limit) {
		return l, next
	}
	isBetween := next != nil && l.first < w.key
	if isBetween && !next.staysAlone(w, limit) {
		return t.around(next.first)
	}
	return noLeaf, next
}

// staysAlone reports whether the leaf is one row that a write cannot join. That row may be large, so it is not copied.
func (l *leaf) staysAlone(w *row, limit int64) bool {
	return l.count == 1 && l.first != w.key && l.bytes+w.size() > limit
}

// countNeighbours returns how many writes go into the leaf before next together. That is at least one. They add
// at most another leaf, because each split copies its rows again.
func countNeighbours(writes []row, next *leaf, limit int64) int {
	var added int64
	for i := range writes {
		w := &writes[i]
		if !w.deleted {
			added += w.size()
		}
		isBeforeNext := next == nil || w.key < next.first
		joins := i == 0 || (writes[i-1].key < w.key && isBeforeNext && added <= limit)
		if !joins {
			return i
		}
	}
	return len(writes)
}

// renew puts records in the place of the leaf old, which next follows.
func (t *tree) renew(old, next *leaf, data string, shared uint64, limit int64) *tree {
	if data == "" {
		return t.replace(old.first, nil, shared)
	}
	l := newLeaf(data)
	// Without this, deletions could leave a leaf for each row.
	hasShrunk := l.bytes < old.bytes && l.bytes < limit/4
	if hasShrunk && next != nil && next.bytes <= limit {
		t = t.replace(next.first, nil, shared)
		l = newLeaf(data + next.data)
	}
	parts := l.appendSplit(make([]*leaf, 0, 4), limit)
	if old != noLeaf {
		t = t.exchange(old, parts[0], shared)
		parts = parts[1:]
	}
	for _, part := range parts {
		t = t.replace(part.first, part, shared)
	}
	return t
}

// exchange puts l in the place of old, which the tree has.
func (t *tree) exchange(old, l *leaf, shared uint64) *tree {
	if l.covers(old.summary) {
		return t.adjust(old, l, shared)
	}
	return t.replace(old.first, l, shared)
}

// adjust is exchange for a leaf that covers the old one. The new sums then follow from the old ones, so it loads
// no node beside the path.
func (t *tree) adjust(old, l *leaf, shared uint64) *tree {
	if t.newest <= shared {
		own := *t
		t = &own
	}
	t.summary = t.and(l.summary)
	t.count -= old.count
	t.bytes -= old.bytes
	switch {
	case t.leaf == old:
		t.leaf = l
		t.first = l.first
	case old.first < t.first:
		t.left = t.left.adjust(old, l, shared)
	default:
		t.right = t.right.adjust(old, l, shared)
	}
	return t
}

// replace puts l in the place of the leaf that begins with a key, or would. If l is nil, it removes that leaf.
func (t *tree) replace(first string, l *leaf, shared uint64) *tree {
	switch {
	case t == nil && l == nil:
		return nil
	case t == nil:
		return join(nil, l, nil)
	}
	switch order := strings.Compare(first, t.first); {
	case order < 0:
		return t.balance(t.left.replace(first, l, shared), t.leaf, t.right, shared)
	case order > 0:
		return t.balance(t.left, t.leaf, t.right.replace(first, l, shared), shared)
	case l != nil:
		return t.balance(t.left, l, t.right, shared)
	case t.right == nil:
		return t.left
	}
	next, _ := t.right.around("")
	return t.balance(t.left, next, t.right.replace(next.first, nil, shared), shared)
}

// balance returns t with new parts, after one side has gained or lost a leaf. Only the factors 3 and 2 keep the balance.
func (t *tree) balance(left *tree, l *leaf, right *tree, shared uint64) *tree {
	switch {
	case right.weight() > 3*left.weight():
		inner := right.left
		if inner.weight() < 2*right.right.weight() {
			return join(join(left, l, inner), right.leaf, right.right)
		}
		return join(join(left, l, inner.left), inner.leaf, join(inner.right, right.leaf, right.right))
	case left.weight() > 3*right.weight():
		inner := left.right
		if inner.weight() < 2*left.left.weight() {
			return join(left.left, left.leaf, join(inner, l, right))
		}
		return join(join(left.left, left.leaf, inner.left), inner.leaf, join(inner.right, l, right))
	case t.newest <= shared:
		return join(left, l, right)
	}
	return t.setParts(left, l, right)
}

func (t *tree) weight() int {
	if t == nil {
		return 1
	}
	return t.leaves + 1
}

func join(left *tree, l *leaf, right *tree) *tree { return new(tree).setParts(left, l, right) }

// setParts changes the node in place, and returns it.
func (t *tree) setParts(left *tree, l *leaf, right *tree) *tree {
	t.first = l.first
	t.leaf = l
	t.left = left
	t.right = right
	t.leaves = left.weight() + right.weight() - 1
	t.summary = left.all().and(l.summary).and(right.all())
	return t
}

// joinAll builds a balanced tree in linear time.
func joinAll(leaves []*leaf) *tree {
	if len(leaves) == 0 {
		return nil
	}
	half := len(leaves) / 2
	return join(joinAll(leaves[:half]), leaves[half], joinAll(leaves[half+1:]))
}
