package pebble

import (
	"cmp"
	"encoding/binary"
	"errors"
	"runtime"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/parley-go/parley/quorum/internal/hashtree"
)

// A change replaces a record or the state.
type change struct {
	key, value []byte         // in Pebble; a nil value deletes the key
	old, entry hashtree.Entry // of the record before and after
}

// A commitQueue collects changes while a commit is in progress. Commits run one after the other,
// because each one writes sums that depend on the previous one.
type commitQueue struct {
	running sync.Mutex // held during a commit; locked before Storage.inUse
	spare   []change   // empty, with the memory of the last commit; guarded by running

	mu      sync.Mutex
	next    *batch   // guarded by mu
	changes []change // of next; guarded by mu
}

type batch struct {
	done chan struct{}
	err  error // valid when done is closed
}

// commit adds a change to the next batch and waits for its commit. The first writer of a batch
// commits it.
func (s *Storage) commit(c change) error {
	q := &s.commits
	q.mu.Lock()
	first := q.next == nil
	if first {
		q.next = &batch{done: make(chan struct{})}
	}
	b := q.next
	q.changes = append(q.changes, c)
	q.mu.Unlock()
	if first {
		b.err = s.commitNext()
		close(b.done)
	}
	<-b.done
	return b.err
}

// commitNext waits for the commit in progress, and then writes all changes that have arrived.
func (s *Storage) commitNext() error {
	q := &s.commits
	q.running.Lock()
	defer q.running.Unlock()
	runtime.Gosched() // lets the other writers that are ready share this sync
	q.mu.Lock()
	changes := q.changes
	q.next, q.changes = nil, q.spare
	q.mu.Unlock()
	q.spare = nil // the next batch owns it now, even if write panics
	err := s.use(func() error { return s.write(changes) })
	clear(changes)
	q.spare = changes[:0]
	return err
}

// write writes the changes, and their effect on the index, in one synced batch.
func (s *Storage) write(changes []change) error {
	b, totals, buckets := s.db.NewBatch(), s.sums.getTotals(), make(map[uint16]uint64, len(changes))
	for _, c := range changes {
		c.addTo(b)
		if totals.Replace(c.old, c.entry); c.old.Digest != c.entry.Digest {
			bucket := bucketOf(c.old.Hash | c.entry.Hash) // the two are equal, unless one is zero
			if _, ok := buckets[bucket]; !ok {
				buckets[bucket] = s.sums.ofBucket(bucket)
			}
			buckets[bucket] += c.entry.Digest - c.old.Digest
		}
	}
	for bucket, sum := range buckets {
		set(b, bucketKey(bucket), binary.BigEndian.AppendUint64(make([]byte, 0, 8), sum))
	}
	set(b, []byte{totalsTag}, encodeTotals(totals))
	_ = b.Merge([]byte{countTag}, encodeCount(1), nil) // see set
	if err := s.checkNextLog(b); err != nil {
		return errors.Join(err, b.Close())
	}
	size := usedInMemTable(b) // Commit may empty the batch
	if err := b.Commit(pebble.Sync); err != nil {
		return s.fail(err)
	}
	s.noteWrite(size)
	_ = s.count.set(s.count.n + 1) // the file may have a lower count
	s.sums.update(buckets, totals)
	for _, c := range changes {
		if key := cmp.Or(c.entry.Key, c.old.Key); key != "" {
			s.entries.set(key, c.entry)
		}
	}
	return b.Close()
}

func (c change) addTo(b *pebble.Batch) {
	set(b, c.key, c.value)
	if end, ok := c.old.End(); ok {
		set(b, entryKey(endTag, uint64(end), c.old.Key), nil)
	}
	if c.entry.Key == "" {
		if c.old.Key != "" {
			set(b, entryKey(hashTag, c.old.Hash, c.old.Key), nil)
		}
		return
	}
	value := encodeEntry(c.entry)
	set(b, entryKey(hashTag, c.entry.Hash, c.entry.Key), value)
	if end, ok := c.entry.End(); ok {
		set(b, entryKey(endTag, uint64(end), c.entry.Key), value)
	}
}

// set sets a key, or deletes it if value is nil. That never fails in a batch without an index.
func set(b *pebble.Batch, key, value []byte) {
	if value == nil {
		_ = b.Delete(key, nil)
	} else {
		_ = b.Set(key, value, nil)
	}
}
