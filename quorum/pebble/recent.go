package pebble

import (
	"strings"
	"sync"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/ring"
)

// recentRecords caches small records, and that keys have none. A write of the store asks for the
// same record three times, and only the first time has to search the tables. It is safe for
// concurrent use.
type recentRecords [1 << 14]recentRecord

const maxRecentBytes = 512 // of a key and its value

type recentRecord struct {
	mu     sync.Mutex
	writes uint64 // of all keys of this slot
	key    string
	record quorum.Record
}

func (c *recentRecords) slotOf(key string) *recentRecord { return &c[ring.Hash(key)%uint64(len(c))] }

// get returns the record of a key. It calls load unless it has the record.
func (c *recentRecords) get(key string, load func() (quorum.Record, error)) (quorum.Record, error) {
	slot := c.slotOf(key)
	slot.mu.Lock()
	found, record, writes := slot.key == key && key != "", slot.record, slot.writes
	slot.mu.Unlock()
	if found {
		return record, nil
	}
	record, err := load()
	slot.mu.Lock()
	defer slot.mu.Unlock()
	if err == nil && slot.writes == writes { // otherwise the record may be outdated
		slot.keep(key, record)
	}
	return record, err
}

// set is called after every write.
func (c *recentRecords) set(key string, r quorum.Record) {
	slot := c.slotOf(key)
	slot.mu.Lock()
	defer slot.mu.Unlock()
	slot.writes++
	slot.keep(key, r)
}

func (slot *recentRecord) keep(key string, r quorum.Record) {
	switch {
	case len(key)+cap(r.Value) > maxRecentBytes:
		slot.key, slot.record = "", quorum.Record{}
	case slot.key != key:
		slot.key, slot.record = strings.Clone(key), r
	default:
		slot.record = r
	}
}
