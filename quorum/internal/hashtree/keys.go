package hashtree

import (
	"iter"
	"slices"
	"sort"
)

const maxChunk = 256

// sortedKeys is a set of keys in ascending order. It consists of chunks that are not empty, so
// that a change moves few keys.
type sortedKeys [][]string

// find returns where a key is or belongs. The set must not be empty.
func (s sortedKeys) find(key string) (chunk, i int) {
	chunk = sort.Search(len(s)-1, func(i int) bool { return s[i+1][0] > key })
	i, _ = slices.BinarySearch(s[chunk], key)
	return chunk, i
}

// add adds a key that is not in the set.
func (s *sortedKeys) add(key string) {
	if len(*s) == 0 {
		*s = sortedKeys{{key}}
		return
	}
	chunk, i := s.find(key)
	keys := slices.Insert((*s)[chunk], i, key)
	if (*s)[chunk] = keys; len(keys) >= maxChunk {
		*s = slices.Replace(*s, chunk, chunk+1, slices.Clone(keys[:maxChunk/2]), slices.Clone(keys[maxChunk/2:]))
	}
}

// remove removes a key that is in the set.
func (s *sortedKeys) remove(key string) {
	chunk, i := s.find(key)
	if (*s)[chunk] = slices.Delete((*s)[chunk], i, i+1); len((*s)[chunk]) == 0 {
		*s = slices.Delete(*s, chunk, chunk+1)
	}
}

// from yields the keys that are not below first.
func (s sortedKeys) from(first string) iter.Seq[string] {
	return func(yield func(string) bool) {
		if len(s) == 0 {
			return
		}
		for chunk, i := s.find(first); chunk < len(s); chunk, i = chunk+1, 0 {
			for _, key := range s[chunk][i:] {
				if !yield(key) {
					return
				}
			}
		}
	}
}
