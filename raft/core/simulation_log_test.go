package core

// A simLog has a value for each index from base on. After a recovery or a restore, the indexes of a
// group are too high for a slice. Call reset first.
type simLog[T any] struct {
	base   uint64
	values []T
}

// reset leaves only one value, for the index before the first entry.
func (l *simLog[T]) reset(base uint64, value T) {
	l.base, l.values = base, append(l.values[:0], value)
}

func (l *simLog[T]) last() uint64 { return l.base + uint64(len(l.values)) - 1 }

func (l *simLog[T]) at(index uint64) T { return l.values[index-l.base] }

func (l *simLog[T]) set(index uint64, value T) { l.values[index-l.base] = value }

func (l *simLog[T]) append(value T) { l.values = append(l.values, value) }

// truncate removes the values after an index.
func (l *simLog[T]) truncate(keep uint64) { l.values = l.values[:keep-l.base+1] }
