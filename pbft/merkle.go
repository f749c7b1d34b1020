package pbft

import (
	"bytes"
	"crypto/sha256"

	"github.com/parley-go/parley/internal/codec"
	"github.com/parley-go/parley/pbft/internal/core"
)

// A member signs one Merkle root for a batch. The leaves of that tree are the roots of the
// requests. The tree of a request has a leaf for each operation, and one for the request itself.

// The first byte of what is hashed, so that no kind of node can pass for another.
const (
	innerNode     = 0
	operationNode = 1
	requestNode   = 2
)

// A tree has the levels of a Merkle tree, beginning with the leaves.
type tree [][]core.Digest

// newTree needs at least one leaf. A node without a sibling moves up unchanged.
func newTree(level []core.Digest) tree {
	t := tree{level}
	for len(level) > 1 {
		next := make([]core.Digest, (len(level)+1)/2)
		for i := range next {
			if next[i] = level[2*i]; 2*i+1 < len(level) {
				next[i] = parent(level[2*i], level[2*i+1])
			}
		}
		t, level = append(t, next), next
	}
	return t
}

// parent sorts the children, so that a path needs no directions. A leaf contains its own index.
func parent(a, b core.Digest) core.Digest {
	if bytes.Compare(a[:], b[:]) > 0 {
		a, b = b, a
	}
	text := [1 + 2*sha256.Size]byte{innerNode}
	copy(text[1:], a[:])
	copy(text[1+sha256.Size:], b[:])
	return sha256.Sum256(text[:])
}

func (t tree) root() core.Digest { return t[len(t)-1][0] }

func (t tree) path(leaf int) []core.Digest {
	path := make([]core.Digest, 0, len(t))
	for height, level := range t {
		if sibling := leaf>>height ^ 1; sibling < len(level) {
			path = append(path, level[sibling])
		}
	}
	return path
}

func followPath(node core.Digest, path []core.Digest) core.Digest {
	for _, sibling := range path {
		node = parent(node, sibling)
	}
	return node
}

// operationLeaf uses c as its buffer.
func operationLeaf(c *codec.Codec, index uint64, o operation, r result) core.Digest {
	c.Data = append(c.Data[:0], operationNode)
	codec.Int(c, &index)
	codec.StrictBool(c, &o.query)
	codec.Bytes(c, &o.data)
	codec.Int(c, &r.outcome)
	codec.Bytes(c, &r.data)
	return sha256.Sum256(c.Data)
}

// requestTree needs a reply with no more results than the request has operations.
func requestTree(q *request, r *reply) tree {
	var c codec.Codec
	leaves := make([]core.Digest, 0, len(r.results)+1)
	for i, result := range r.results {
		leaves = append(leaves, operationLeaf(&c, r.first+uint64(i), q.operations[i], result))
	}
	c.Data = append(c.Data[:0], requestNode)
	core.Array(&c, q.id[:])
	codec.StrictBool(&c, &r.expired)
	return newTree(append(leaves, sha256.Sum256(c.Data)))
}

func resultsStatement(number uint64, root core.Digest) core.Statement {
	return core.Statement{Kind: core.Results, Number: number, Digest: root}
}
