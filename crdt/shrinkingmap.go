package crdt

import (
	"iter"
	"maps"
)

// A shrinkingMap is a map that frees memory after most of its entries were removed. Go's
// maps keep the memory. A single entry needs no map, because most deltas have just one. The
// zero value is empty.
type shrinkingMap[K comparable, V any] struct {
	entries map[K]V // nil while there is at most one entry
	peak    int     // the largest number of entries since the map was allocated

	hasSingle   bool
	singleKey   K
	singleValue V
}

func (m *shrinkingMap[K, V]) len() int {
	if m.hasSingle {
		return 1
	}
	return len(m.entries)
}

func (m *shrinkingMap[K, V]) get(key K) (value V, found bool) {
	if m.hasSingle && m.singleKey == key {
		return m.singleValue, true
	}
	value, found = m.entries[key]
	return value, found
}

func (m *shrinkingMap[K, V]) put(key K, value V) {
	if m.entries == nil {
		if !m.hasSingle || m.singleKey == key {
			m.hasSingle, m.singleKey, m.singleValue = true, key, value
			return
		}
		*m = shrinkingMap[K, V]{entries: map[K]V{m.singleKey: m.singleValue}}
	}
	m.entries[key] = value
	m.peak = max(m.peak, len(m.entries))
}

// delete may be called while iterating over all, for the current key.
func (m *shrinkingMap[K, V]) delete(key K) {
	if m.hasSingle && m.singleKey == key {
		*m = shrinkingMap[K, V]{}
	}
	const minPeak = 64
	delete(m.entries, key)
	if m.peak >= minPeak && len(m.entries) < m.peak/4 {
		smaller := make(map[K]V, len(m.entries))
		maps.Copy(smaller, m.entries)
		m.entries, m.peak = smaller, len(smaller)
	}
}

// all yields the entries in no particular order.
func (m *shrinkingMap[K, V]) all() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) { // one function, so that loops are inlined and allocate nothing
		if m.hasSingle {
			yield(m.singleKey, m.singleValue)
			return
		}
		for key, value := range m.entries { // any order: callers sort what they send or store
			if !yield(key, value) {
				return
			}
		}
	}
}
