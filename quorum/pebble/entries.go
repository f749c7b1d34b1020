package pebble

import (
	"hash/maphash"
	"math"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/parley-go/parley/quorum/internal/hashtree"
	"github.com/parley-go/parley/ring"
)

// An entryCache has the entries of as many keys as fit into a fixed size, so that most writes and
// most questions for a version need no search in Pebble. It is safe for concurrent use.
//
// The cache keeps no keys. One hash of a key chooses a set, and a second one of 64 bits tells the
// keys of that set apart. Both have random seeds, so keys with the same ring.Hash do not collide,
// and no client can construct keys that do.
type entryCache struct {
	setSeed, tagSeed maphash.Seed
	sets             []entrySet
	free             func() error // of sets; the cache must not be used afterwards
	loaded           atomic.Bool  // every entry on the disk has been added
}

const (
	// Keys spread unevenly, so some sets overflow before the cache is full. With a million keys in
	// the default cache, sets of 16 slots would lack 3.5% of them, and sets of 64 lack 0.5%.
	slotsPerSet = 64
	setBytes    = int(unsafe.Sizeof(entrySet{}))
)

// An entrySet must have no pointers; see allocateSets.
type entrySet struct {
	mu      sync.Mutex
	writes  uint32              // of all keys of this set
	victim  uint8               // the slot to evict next
	evicted uint16              // has the evictionBit of each key that the set may lack although it has a record
	tags    [slotsPerSet]uint64 // 0: the slot is free
	slots   [slotsPerSet]entrySlot
}

type entrySlot struct {
	digest  uint64
	time    int64
	expires int64 // or one of the following constants
}

const (
	slotDeleted  = -1 // the record is a tombstone
	slotNoRecord = -2
)

func slotOf(e hashtree.Entry) entrySlot {
	switch {
	case e.Key == "":
		return entrySlot{expires: slotNoRecord}
	case e.Deleted:
		return entrySlot{e.Digest, e.Time, slotDeleted}
	}
	return entrySlot{e.Digest, e.Time, e.Expires}
}

func (s entrySlot) entry(key string) hashtree.Entry {
	if s.expires == slotNoRecord {
		return hashtree.Entry{}
	}
	return hashtree.Entry{
		Key: key, Hash: ring.Hash(key), Digest: s.digest, Time: s.time, Expires: max(s.expires, 0), Deleted: s.expires == slotDeleted,
	}
}

// allocateOnHeap is allocateSets where the system cannot be asked for memory. It returns fewer than n
// sets above a fixed size, because a heap that cannot grow ends the process.
func allocateOnHeap(n int) (sets []entrySet, free func() error) {
	const maxBytes = min(4<<30, math.MaxInt/4)
	return make([]entrySet, min(n, maxBytes/setBytes)), func() error { return nil }
}

func newEntryCache(bytes int64) *entryCache {
	sets, free := allocateSets(max(int(min(bytes, math.MaxInt))/setBytes, 1))
	return &entryCache{setSeed: maphash.MakeSeed(), tagSeed: maphash.MakeSeed(), sets: sets, free: free}
}

func (c *entryCache) capacity() int { return len(c.sets) * slotsPerSet }

func (c *entryCache) locate(key string) (set *entrySet, tag uint64) {
	i, _ := bits.Mul64(maphash.String(c.setSeed, key), uint64(len(c.sets)))
	return &c.sets[i], max(maphash.String(c.tagSeed, key), 1)
}

// evictionBit divides the keys of a set into groups, so that a set which has overflowed a little
// still knows of most new keys that they have no record.
func evictionBit(tag uint64) uint16 { return 1 << (tag % 16) }

// isComplete reports whether a set has all keys with a record in the group of a tag. The caller holds set.mu.
func (c *entryCache) isComplete(set *entrySet, tag uint64) bool {
	return c.loaded.Load() && set.evicted&evictionBit(tag) == 0
}

// find returns the slot of a key, if the cache knows the key. The caller holds set.mu.
func (c *entryCache) find(set *entrySet, tag uint64) (_ entrySlot, known bool) {
	if i := slices.Index(set.tags[:], tag); i >= 0 {
		return set.slots[i], true
	}
	return entrySlot{expires: slotNoRecord}, c.isComplete(set, tag)
}

// mayHave reports false if the cache knows that a key has no record.
func (c *entryCache) mayHave(key string) bool {
	set, tag := c.locate(key)
	set.mu.Lock()
	defer set.mu.Unlock()
	slot, known := c.find(set, tag)
	return !known || slot.expires != slotNoRecord
}

// get returns the entry of a key. It calls load unless it knows the key.
func (c *entryCache) get(key string, load func() (hashtree.Entry, error)) (hashtree.Entry, error) {
	set, tag := c.locate(key)
	set.mu.Lock()
	slot, known := c.find(set, tag)
	writes := set.writes
	set.mu.Unlock()
	if known {
		return slot.entry(key), nil
	}
	e, err := load()
	set.mu.Lock()
	defer set.mu.Unlock()
	if err == nil && set.writes == writes { // otherwise the entry may be outdated
		c.keep(set, tag, slotOf(e))
	}
	return e, err
}

// set is told the entry that a key has on the disk. No commit may run at the same time.
func (c *entryCache) set(key string, e hashtree.Entry) {
	set, tag := c.locate(key)
	set.mu.Lock()
	defer set.mu.Unlock()
	set.writes++
	c.keep(set, tag, slotOf(e))
}

// keep stores a slot, and evicts another one if the set is full. The caller holds set.mu.
func (c *entryCache) keep(set *entrySet, tag uint64, slot entrySlot) {
	i := slices.Index(set.tags[:], tag)
	if slot.expires == slotNoRecord && c.isComplete(set, tag) {
		if i >= 0 {
			set.tags[i] = 0
		}
		return
	}
	if i < 0 {
		i = slices.Index(set.tags[:], 0)
	}
	if i < 0 { // such a slot can go without an evictionBit, which is never cleared
		i = slices.IndexFunc(set.slots[:], func(s entrySlot) bool { return s.expires == slotNoRecord })
	}
	if i < 0 {
		i = int(set.victim)
		set.victim = (set.victim + 1) % slotsPerSet
		set.evicted |= evictionBit(set.tags[i])
	}
	set.tags[i], set.slots[i] = tag, slot
}

// startLoadingEntries fills the cache in the background. If there are far more keys than fit, the
// cache fills with those that are used instead.
func (s *Storage) startLoadingEntries() {
	totals := s.sums.getTotals()
	switch records := totals.Keys + totals.Tombstones; {
	case records == 0:
		s.entries.loaded.Store(true)
	case records <= 2*s.entries.capacity():
		s.loading.Go(s.loadEntries)
	}
}

// loadEntries gives up after an error, because the disk can answer for the missing entries.
func (s *Storage) loadEntries() {
	for from := []byte{hashTag}; from != nil; {
		var err error
		if from, err = s.loadPageOfEntries(from); err != nil {
			return
		}
	}
	s.entries.loaded.Store(true)
}

// loadPageOfEntries returns where the next page begins, or nil after the last one.
func (s *Storage) loadPageOfEntries(from []byte) (next []byte, err error) {
	const pageSize = 1024
	s.commits.running.Lock()
	defer s.commits.running.Unlock()
	loaded := 0
	err = index{s}.ascend(from, []byte{hashTag + 1}, func(e hashtree.Entry) bool {
		if loaded == pageSize {
			next = entryKey(hashTag, e.Hash, e.Key)
			return false
		}
		s.entries.set(e.Key, e)
		loaded++
		return true
	})
	return next, err
}
