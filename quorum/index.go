package quorum

import (
	"math"
	"sync"
	"sync/atomic"

	"github.com/parley-go/parley/quorum/internal/hashtree"
	"github.com/parley-go/parley/ring"
)

// An index is a hashtree.Tree that is safe for concurrent use.
type index struct {
	mu     sync.RWMutex
	tree   hashtree.Tree // guarded by mu
	newest atomic.Int64  // the highest Time so far; written under mu
}

func (x *index) set(key string, digest uint64, t int64, deleted bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.tree.Set(key, digest, t, deleted)
	x.newest.Store(max(x.newest.Load(), min(t, maxTime)))
}

func (x *index) remove(key string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.tree.Remove(key)
}

func (x *index) get(key string) hashtree.Entry {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.tree.Get(key)
}

func (x *index) counts() (keys, tombstones int) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.tree.Counts()
}

func (x *index) sum(spans []ring.Span) uint64 {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.tree.Sum(spans)
}

func (x *index) list(spans []ring.Span) []hashtree.Entry {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.tree.List(spans, math.MaxInt)
}

func (x *index) summarize(p hashtree.Prefix, spans []ring.Span) hashtree.Summary {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.tree.Summarize(p, spans)
}

// pages yields all entries, some at a time. The index may change in between.
func (x *index) pages(yield func([]hashtree.Entry) bool) {
	for start := uint64(0); ; {
		x.mu.RLock()
		page, next := x.tree.Page(start)
		x.mu.RUnlock()
		if !yield(page) || next == 0 {
			return
		}
		start = next
	}
}
