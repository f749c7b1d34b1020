package quorum

import (
	"bytes"
	"iter"
	"maps"
	"sync"
)

// Memory is a [Storage] in memory, for tests and for data that other replicas can
// restore. All methods are safe for concurrent use. Create it with [NewMemory].
type Memory struct {
	mu      sync.RWMutex
	records map[string]Record // guarded by mu
	state   []byte            // guarded by mu
}

// NewMemory returns an empty Memory.
func NewMemory() *Memory { return &Memory{records: map[string]Record{}} }

// Len returns the number of records, including tombstones.
func (m *Memory) Len() int {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return len(m.records)
}

// KeepsExpires reports true; see [Storage].
func (m *Memory) KeepsExpires() bool { return true }

// Get returns the record of key. The error is always nil.
func (m *Memory) Get(key string) (Record, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.records[key], nil
}

// Put replaces the record of key. The error is always nil.
func (m *Memory) Put(key string, r Record) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.records[key] = r
	return nil
}

// Delete removes the record of key. The error is always nil.
func (m *Memory) Delete(key string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.records, key)
	return nil
}

// Scan yields the records that were there when it began, in any order. The Memory can
// be used during the scan.
func (m *Memory) Scan() iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		m.mu.RLock()
		records := maps.Clone(m.records)
		m.mu.RUnlock()
		for key, r := range records {
			if !yield(Entry{key, r}, nil) {
				return
			}
		}
	}
}

// LoadState returns the state that was saved last. The error is always nil.
func (m *Memory) LoadState() ([]byte, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.state, nil
}

// SaveState saves a copy of state. The error is always nil.
func (m *Memory) SaveState(state []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.state = bytes.Clone(state)
	return nil
}
