package pebble

import (
	"math/bits"

	"github.com/cockroachdb/pebble/v2"
)

// Pebble begins a new log when a write does not fit into its memtable. If no directory is at the path
// then, Pebble ends the process, whose open files may be the last copy of the records. So the Storage
// refuses that write. Pebble does not tell how full the memtable is, so the Storage estimates it.

// The bytes that a memtable needs for an entry, beyond those in the batch. They are random. Both
// numbers are a little too high, so that the estimate is ahead of Pebble.
const (
	usualEntryOverhead = 40
	maxEntryOverhead   = 192 // Pebble begins a new log unless this much is free
)

// memTableMargin covers the size of an empty memtable, and the variance of the first entries.
const memTableMargin = 4 << 10

// largeBatchBytes is the size from which a batch always begins a new log, and bypasses the memtable.
const largeBatchBytes = (memTableBytes - memTableMargin) / 2

// A memTableFill describes the memtable that belongs to a log.
type memTableFill struct {
	log  string
	free int64 // estimated bytes
}

func sizeInMemTable(b *pebble.Batch, overhead int64) int64 {
	return int64(b.Len()) + int64(b.Count())*overhead
}

// usedInMemTable estimates the bytes that a batch takes from the newest memtable.
func usedInMemTable(b *pebble.Batch) int64 {
	if sizeInMemTable(b, maxEntryOverhead) > largeBatchBytes {
		return 0
	}
	return sizeInMemTable(b, usualEntryOverhead)
}

// checkNextLog returns an error if a batch may need a new log that Pebble could not create. Only the
// last writes to a log make a system call.
func (s *Storage) checkNextLog(b *pebble.Batch) error {
	if sizeInMemTable(b, maxEntryOverhead) <= min(s.fill.free, largeBatchBytes) {
		return nil
	}
	return s.watched.checkDir()
}

// noteWrite notes that the newest memtable has taken so many bytes.
func (s *Storage) noteWrite(size int64) {
	if log := s.watched.newestLog(); log != s.fill.log {
		// The sizes of memtables are powers of two that double up to memTableBytes. So the newest
		// one is the highest bit of their sum.
		newest := int64(1) << bits.Len64(s.db.Metrics().MemTable.Size) / 2
		s.fill = memTableFill{log: log, free: min(newest, memTableBytes) - memTableMargin}
	}
	s.fill.free -= size
}
