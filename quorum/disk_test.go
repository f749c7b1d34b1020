package quorum_test

import (
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/parley-go/parley/quorum"
)

// A faultyDisk is a Storage that can be slow and can have damaged records.
type faultyDisk struct {
	quorum.Storage
	*diskFaults
	// changing, if set, sees every change before it happens.
	changing func(key string, r quorum.Record)
}

// diskFaults stay with a disk when its node restarts.
type diskFaults struct {
	writeDelay, readDelay atomic.Int64
	nextResultDelay       atomic.Int64 // of the next Get, after it has read the record
	reads                 atomic.Int64 // calls of Get
	damaged               sync.Map     // the set of keys that cannot be read until they are written
}

// faultsOf returns the faults of the disk that a node has now.
func (c *world) faultsOf(name string) *diskFaults { return c.faultsOfDisk(c.storages[name]) }

func (c *world) faultsOfDisk(disk *quorum.Memory) *diskFaults {
	faults, _ := c.faults.LoadOrStore(disk, &diskFaults{})
	return faults.(*diskFaults)
}

// damage makes the record of a key unreadable on some nodes.
func (c *world) damage(key string, names ...string) {
	for _, name := range names {
		c.faultsOf(name).damaged.Store(key, nil)
	}
}

// damageAny makes a random record of a disk unreadable, unless the disk is empty.
func (c *world) damageAny(disk *quorum.Memory, random *rand.Rand) {
	var keys []string
	for e := range disk.Scan() {
		keys = append(keys, e.Key)
	}
	slices.Sort(keys)
	if len(keys) > 0 {
		c.faultsOfDisk(disk).damaged.Store(keys[random.IntN(len(keys))], nil)
	}
}

func (d *diskFaults) hasDamage() bool {
	for range d.damaged.Range {
		return true
	}
	return false
}

func (d *diskFaults) check(key string) error {
	if _, damaged := d.damaged.Load(key); damaged {
		return fmt.Errorf("%w: wrong checksum", quorum.ErrCorrupt)
	}
	return nil
}

func (faultyDisk) KeepsExpires() bool { return true }

func (d faultyDisk) Get(key string) (quorum.Record, error) {
	d.reads.Add(1)
	stall(&d.readDelay)
	if err := d.check(key); err != nil {
		return quorum.Record{}, err
	}
	defer time.Sleep(time.Duration(d.nextResultDelay.Swap(0)))
	return d.Storage.Get(key)
}

// Scan yields the keys in order, so that simulations repeat.
func (d faultyDisk) Scan() iter.Seq2[quorum.Entry, error] {
	return func(yield func(quorum.Entry, error) bool) {
		records := map[string]quorum.Record{}
		for e := range d.Storage.Scan() {
			records[e.Key] = e.Record
		}
		for _, key := range slices.Sorted(maps.Keys(records)) {
			e, err := quorum.Entry{Key: key}, d.check(key)
			if err == nil {
				e.Record = records[key]
			}
			if !yield(e, err) {
				return
			}
		}
	}
}

func (d faultyDisk) Put(key string, r quorum.Record) error {
	return d.write(key, r, func() error { return d.Storage.Put(key, r) })
}

func (d faultyDisk) Delete(key string) error {
	return d.write(key, quorum.Record{}, func() error { return d.Storage.Delete(key) })
}

func (d faultyDisk) write(key string, r quorum.Record, write func() error) error {
	stall(&d.writeDelay)
	if d.changing != nil && d.check(key) == nil {
		d.changing(key, r)
	}
	err := write()
	if err == nil {
		d.damaged.Delete(key)
	}
	return err
}
