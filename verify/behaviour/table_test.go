package behaviour

import "sync"

// A table is a map that is safe for concurrent use. The zero value is empty. Families keep in it
// what belongs to each process or machine.
type table[K comparable, V any] struct {
	mu     sync.Mutex
	values map[K]V
}

// get returns the zero value for a missing key.
func (t *table[K, V]) get(key K) V {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.values[key]
}

func (t *table[K, V]) set(key K, value V) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.values == nil {
		t.values = map[K]V{}
	}
	t.values[key] = value
}
