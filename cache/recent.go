package cache

import (
	"sort"
	"strings"
	"time"
)

// recentKeys remembers invalidated keys, for the peers that may have missed it.
// Cache.mu guards it. Times are those of Cache.now.
type recentKeys struct {
	lifetime time.Duration // after that long, no node has a value from before an invalidation
	keys     []recentKey   // the oldest first
	bytes    int
	// completeFrom is the time from which keys lists every invalidation. It is 0 until all keys
	// are invalidated, or more than fit.
	completeFrom time.Duration
}

type recentKey struct {
	key string
	at  time.Duration
}

const (
	maxRecentBytes    = 1 << 20
	recentKeyOverhead = 32
)

func (r *recentKeys) add(keys keySet, now time.Duration) {
	if keys.all {
		r.keys, r.bytes, r.completeFrom = nil, 0, now+1
	}
	for _, key := range keys.list {
		r.keys = append(r.keys, recentKey{strings.Clone(key), now})
		r.bytes += len(key) + recentKeyOverhead
		for r.bytes > maxRecentBytes {
			r.forgetOldest()
		}
	}
}

func (r *recentKeys) forgetOldest() {
	oldest := r.keys[0]
	r.keys[0] = recentKey{}
	r.keys = r.keys[1:]
	r.bytes -= len(oldest.key) + recentKeyOverhead
	r.completeFrom = max(r.completeFrom, oldest.at+1)
}

// since returns the keys that a peer must drop if it has missed the invalidations from a time on.
func (r *recentKeys) since(from, now time.Duration) keySet {
	keys, isComplete := r.tail(from, now)
	if !isComplete {
		return allKeys()
	}
	var list []string
	for _, k := range keys {
		list = append(list, k.key)
	}
	return keySet{list: list}
}

// countSince returns the length of since without building it. The set of all keys counts as one.
func (r *recentKeys) countSince(from, now time.Duration) int {
	keys, isComplete := r.tail(from, now)
	if !isComplete {
		return 1
	}
	return len(keys)
}

// tail returns the keys from a time on that can still matter, and whether none of them is forgotten.
func (r *recentKeys) tail(from, now time.Duration) (keys []recentKey, isComplete bool) {
	from = max(0, from, now-r.lifetime)
	first := sort.Search(len(r.keys), func(i int) bool { return r.keys[i].at >= from })
	return r.keys[first:], from >= r.completeFrom
}
