package store

import (
	"cmp"
	"sync"
)

// Stalls finds the open Stores whose disk does not answer. The zero value is ready, and is safe for
// concurrent use.
type Stalls struct {
	mu     sync.Mutex
	stores map[*Store]bool
}

func (s *Stalls) add(store *Store) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stores == nil {
		s.stores = map[*Store]bool{}
	}
	s.stores[store] = true
}

func (s *Stalls) remove(store *Store) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.stores, store)
}

// Err returns an error for the first directory in which a write or a deletion does not end, or nil.
func (s *Stalls) Err() (first error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var firstDir string
	for store := range s.stores { // any order: a minimum
		dir := store.config.Dir
		err := cmp.Or(store.writing.WriteStalled("a write to "+dir), store.removing.Stalled("a deletion in "+dir))
		if err != nil && (first == nil || dir < firstDir) {
			first, firstDir = err, dir
		}
	}
	return first
}
