package core

import "sort"

// A memoryLog holds the log since the last compaction in memory.
//
// The entries are in chunks. An entry is never overwritten: truncate and append put the
// new entries into new memory. So a slice of entries stays valid while other goroutines
// read it.
type memoryLog struct {
	baseIndex, baseTerm uint64 // of the entry before the first one in memory
	lastIndex           uint64 // baseIndex if there are no entries
	chunks              []chunk
}

// A chunk has at least one entry, unless it is the last one.
type chunk struct {
	first   uint64 // index of entries[0]
	entries []Entry
}

// The capacity of a chunk. The first chunks are small, so that an idle group needs little
// memory.
const (
	minChunk = 16
	maxChunk = 1024
)

func (l *memoryLog) first() uint64 { return l.baseIndex + 1 }
func (l *memoryLog) last() uint64  { return l.lastIndex }

func (l *memoryLog) lastTerm() uint64 {
	t, _ := l.term(l.lastIndex)
	return t
}

// findChunk returns the position of the chunk that contains index i.
func (l *memoryLog) findChunk(i uint64) int {
	n := len(l.chunks) - 1
	if n >= 0 && i >= l.chunks[n].first { // the most frequent case
		return n
	}
	return sort.Search(n, func(k int) bool { return l.chunks[k+1].first > i })
}

// entry returns the entry at index i, which must be in memory.
func (l *memoryLog) entry(i uint64) *Entry {
	c := &l.chunks[l.findChunk(i)]
	return &c.entries[i-c.first]
}

// term returns the term of the entry at index i. It returns false if the log does not
// know it.
func (l *memoryLog) term(i uint64) (uint64, bool) {
	switch {
	case i == l.baseIndex:
		return l.baseTerm, true
	case i < l.baseIndex || i > l.lastIndex:
		return 0, false
	}
	return l.entry(i).Term, true
}

// findConflictByTerm compares this log with another one that has the given term at index
// i. It returns the highest index up to i at which the two logs can be equal. Terms never
// decrease in a log, so that is the last entry of the same or a lower term.
func (l *memoryLog) findConflictByTerm(i, term uint64) uint64 {
	i = min(i, l.lastIndex)
	if i <= l.baseIndex {
		return i
	}
	n := sort.Search(int(i-l.baseIndex), func(k int) bool {
		t, _ := l.term(l.first() + uint64(k))
		return t > term
	})
	return l.baseIndex + uint64(n)
}

// slice returns entries from index from on, up to index to at most. Their size is at most
// maxBytes, except that the first entry is always included. It stops at the end of a chunk,
// so that it does not have to copy.
func (l *memoryLog) slice(from, to uint64, maxBytes int) []Entry {
	to = min(to, l.lastIndex)
	if from <= l.baseIndex || from > to {
		return nil
	}
	c := &l.chunks[l.findChunk(from)]
	entries := c.entries[from-c.first:]
	if n := to - from + 1; n < uint64(len(entries)) {
		entries = entries[:n]
	}
	total := 0
	for i := range entries {
		total += entries[i].Size()
		if total > maxBytes && i > 0 {
			return entries[:i:i]
		}
	}
	return entries[:len(entries):len(entries)]
}

// append adds entries, which must follow the last one. It copies them.
func (l *memoryLog) append(entries []Entry) {
	for len(entries) > 0 {
		c := l.writableChunk()
		n := min(len(entries), cap(c.entries)-len(c.entries))
		c.entries = append(c.entries, entries[:n]...)
		entries = entries[n:]
		l.lastIndex += uint64(n)
	}
}

// writableChunk returns the last chunk. It adds one if the last chunk is full.
func (l *memoryLog) writableChunk() *chunk {
	size := minChunk
	if n := len(l.chunks); n > 0 {
		c := &l.chunks[n-1]
		if len(c.entries) < cap(c.entries) {
			return c
		}
		size = min(2*max(cap(c.entries), minChunk), maxChunk)
	}
	l.chunks = append(l.chunks, chunk{first: l.lastIndex + 1, entries: make([]Entry, 0, size)})
	return &l.chunks[len(l.chunks)-1]
}

// truncate drops the entries from index i on. i must be above baseIndex.
func (l *memoryLog) truncate(i uint64) {
	if i > l.lastIndex {
		return
	}
	n := l.findChunk(i)
	c := &l.chunks[n]
	keep := i - c.first
	c.entries = c.entries[:keep:keep] // without capacity, so that append does not overwrite the rest
	if keep > 0 {
		n++
	}
	clear(l.chunks[n:])
	l.chunks = l.chunks[:n]
	l.lastIndex = i - 1
}

// compact drops the entries up to index i. It copies the rest of their last chunk, so that their
// data is freed.
func (l *memoryLog) compact(i uint64) {
	term, ok := l.term(i)
	if !ok || i <= l.baseIndex {
		return
	}
	n := 0
	for n < len(l.chunks) && l.chunks[n].first+uint64(len(l.chunks[n].entries)) <= i+1 {
		n++
	}
	rest := copy(l.chunks, l.chunks[n:])
	clear(l.chunks[rest:])
	l.chunks = l.chunks[:rest]
	if rest > 0 && l.chunks[0].first <= i {
		c := &l.chunks[0]
		dropped := i + 1 - c.first
		c.entries = append(make([]Entry, dropped, cap(c.entries)), c.entries[dropped:]...)
	}
	l.baseIndex, l.baseTerm = i, term
}

// reset drops all entries. The next one follows the given index and term.
func (l *memoryLog) reset(base, term uint64) {
	*l = memoryLog{baseIndex: base, baseTerm: term, lastIndex: base}
}
