package quorum

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/parley-go/parley/quorum/internal/hashtree"
	"github.com/parley-go/parley/quorum/internal/parallel"
)

const (
	maxListReads   = 64      // that ListFunc has in progress
	maxListedBytes = 1 << 20 // of the values that ListFunc keeps from the page of its own node
	maxValuePages  = 16      // that a Store keeps at a time, also while its lists wait for members
)

// ListFunc is like [Store.List], but returns only the keys for whose value keep reports true.
// Range.Limit also counts the keys that keep rejects. So a page may be empty: go on until next is empty.
//
// With the Storage of package pebble, it is several times faster than a Get of each key. It uses this
// node's copy of a value if the other owners list the same record, and gets all other values as
// [Store.Get] does.
//
// keep runs on other goroutines, up to 64 at a time, and must not modify the value. All its calls have
// returned when ListFunc returns. If it panics, the caller cannot recover.
//
// Errors: those of List, those of keep, and [ErrInvalid] if keep is nil. With an error, keys and next
// are empty.
func (s *Store) ListFunc(ctx context.Context, r Range, keep func(key string, value []byte) (bool, error)) (keys []string, next string, err error) {
	if keep == nil {
		return nil, "", fmt.Errorf("%w: keep is nil: use List to get all keys", ErrInvalid)
	}
	inUse, done := context.WithCancel(context.Background())
	defer done()
	own := &listedValues{index: s.records.index, inUse: inUse, pages: &s.valuePages}
	entries, next, err := s.listEntries(ctx, r, s.wallClock.now, own.listKeys)
	if err != nil {
		return nil, "", err
	}
	entries = slices.DeleteFunc(entries, func(e hashtree.Entry) bool { return e.Key == "" })
	err = s.forEachEntry(entries, func(e *hashtree.Entry) error {
		value, wanted, err := s.valueOf(ctx, *e, own)
		if wanted {
			wanted, err = keep(e.Key, value)
		}
		if !wanted {
			e.Key = ""
		}
		return err
	})
	if err != nil {
		return nil, "", err
	}
	return keysOf(entries), next, nil
}

// forEachEntry has at most maxListReads calls of f in progress. It begins no further one after an error.
func (s *Store) forEachEntry(entries []hashtree.Entry, f func(*hashtree.Entry) error) error {
	workers := make([]struct{}, min(len(entries), maxListReads))
	var taken atomic.Int64
	taken.Store(int64(len(workers)))
	return parallel.EachInOrder(s.order, workers, func(i int, _ struct{}) error {
		for ; i < len(entries); i = int(taken.Add(1)) - 1 {
			if err := f(&entries[i]); err != nil {
				taken.Store(int64(len(entries)))
				return err
			}
		}
		return nil
	})
}

// valueOf returns the value of a listed key, and whether it still has one. It never waits for the
// page of this node, whose disk may be slow. If that page arrives later, it serves the remaining keys.
func (s *Store) valueOf(ctx context.Context, e hashtree.Entry, own *listedValues) (value []byte, found bool, err error) {
	if value, ok := own.find(e); ok {
		return value, true, nil
	}
	read, err := s.Get(ctx, e.Key, Read{R: max(s.config.R, s.readOfAllWrites().R)})
	if err != nil {
		return nil, false, err
	}
	value, found = read.Newest()
	return value, found, nil
}

// A valueLister is an index that has to read the records to list their keys.
type valueLister interface {
	// ListValues is ListKeys, but also returns the values of the first entries, at most maxBytes in total.
	ListValues(prefix, from string, limit, maxBytes int) (entries []hashtree.Entry, values [][]byte, err error)
}

// listedValues keeps the values that a node has read for its page of a list. It is safe for concurrent use.
type listedValues struct {
	index hashtree.Index
	inUse context.Context // ends when ListFunc returns, which can be before the page is read
	pages *atomic.Int32   // counts those of the whole Store
	page  atomic.Pointer[valuePage]
}

type valuePage struct {
	entries []hashtree.Entry // sorted by key
	values  [][]byte         // one for each entry
}

// listKeys is a keyLister.
func (l *listedValues) listKeys(prefix, from string, limit int) ([]hashtree.Entry, error) {
	lister, ok := l.index.(valueLister)
	if !ok {
		return l.index.ListKeys(prefix, from, limit)
	}
	if l.pages.Add(1) > maxValuePages {
		l.pages.Add(-1)
		return l.index.ListKeys(prefix, from, limit)
	}
	defer l.releaseAfterUse()
	entries, values, err := lister.ListValues(prefix, from, limit, maxListedBytes)
	if err != nil {
		return nil, err
	}
	l.page.Store(&valuePage{entries: entries[:len(values)], values: values})
	return entries, nil
}

func (l *listedValues) releaseAfterUse() {
	context.AfterFunc(l.inUse, func() { l.pages.Add(-1) })
}

// find returns the value of the record that has the key and the digest of an entry. An entry on
// which the owners differ has no digest.
func (l *listedValues) find(e hashtree.Entry) (value []byte, ok bool) {
	page := l.page.Load()
	if page == nil || e.Digest == 0 {
		return nil, false
	}
	i, found := slices.BinarySearchFunc(page.entries, e.Key, compareKey)
	if !found || page.entries[i].Digest != e.Digest {
		return nil, false
	}
	return page.values[i], true
}

func compareKey(e hashtree.Entry, key string) int { return strings.Compare(e.Key, key) }
