package quorum

import (
	"iter"
	"slices"
	"sync"

	"github.com/parley-go/parley/quorum/internal/hashtree"
	"github.com/parley-go/parley/ring"
)

// An indexedStorage changes its own index with every Put and Delete, so that a node keeps no
// keys in memory and does not scan.
type indexedStorage interface {
	Index() hashtree.Index
}

// A memoryIndex is the hashtree.Index of all other Storages. It never fails.
type memoryIndex struct {
	mu   sync.RWMutex
	tree hashtree.Tree // guarded by mu
}

// set replaces the entry of a key. The zero Entry removes it. set does nothing if x is nil.
func (x *memoryIndex) set(key string, e hashtree.Entry) {
	if x == nil {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.tree.Set(key, e)
}

func (x *memoryIndex) Get(key string) (hashtree.Entry, error) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.tree.Get(key), nil
}

func (x *memoryIndex) Totals() hashtree.Totals {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.tree.Totals()
}

func (x *memoryIndex) Sum(spans []ring.Span) (uint64, error) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.tree.Sum(spans), nil
}

func (x *memoryIndex) List(spans []ring.Span, limit int) ([]hashtree.Entry, error) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.tree.List(spans, limit), nil
}

func (x *memoryIndex) ListKeys(prefix, from string, limit int) ([]hashtree.Entry, error) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.tree.ListKeys(prefix, from, limit), nil
}

func (x *memoryIndex) Ended(before int64) iter.Seq2[[]hashtree.Entry, error] {
	return func(yield func([]hashtree.Entry, error) bool) {
		for page, err := range hashtree.Pages(x, hashtree.From(0)) {
			page = slices.DeleteFunc(page, func(e hashtree.Entry) bool {
				end, ok := e.End()
				return !ok || end >= before
			})
			if !yield(page, err) {
				return
			}
		}
	}
}

func (*memoryIndex) Err() error { return nil }
