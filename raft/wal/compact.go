package wal

import (
	"errors"

	"github.com/parley-go/parley/internal/segment"
)

// Compact removes the segments that have only entries up to index. The Log has up to two
// snapshots. Compact keeps the entries after the older one, because that snapshot is useless
// without them, unless Config.DisableSnapshotCheck is set.
//
// The Log keeps two of the freed files for later entries. If the disk has 8 GiB or more free, it keeps
// up to 48 MiB more for two seconds, except on Windows. It then deletes in the background those that
// it has not used.
func (l *Log) Compact(index uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil {
		return l.err
	}
	if l.fs.Gone() { // DiskSpace reports that
		return nil
	}
	if err := l.extendLoaded(0); err != nil { // Load may still follow
		return err
	}
	if l.config.DisableSnapshotCheck {
		index = min(index, l.snapshots.newestNamed())
	} else {
		index = min(index, l.snapshots.oldest())
	}
	if !l.surplus.isAllowed() {
		return errors.Join(l.surplus.deleteAll(), l.freeSegments(index, l.free))
	}
	defer l.surplus.expireLater()
	return l.freeSegments(index, l.freeWithSurplus)
}

// free makes a segment a spare, or deletes it.
func (l *Log) free(old segmentInfo) error { return l.writer.Free(old.number, old.size) }

// freeWithSurplus is like free, but deletes only what does not fit into the surplus.
func (l *Log) freeWithSurplus(old segmentInfo) error {
	if l.writer.Spares() >= segment.MaxSpares && l.surplus.fits(old) {
		return l.surplus.add(old.number)
	}
	return l.free(old)
}

// freeSegments calls free for the segments that have only entries up to index.
func (l *Log) freeSegments(index uint64, free func(segmentInfo) error) error {
	n := 0
	var err error
	for n < len(l.segments)-1 && l.segments[n].last <= index && err == nil {
		if err = free(l.segments[n]); err == nil {
			n++
		}
	}
	if n == 0 {
		return err
	}
	l.segments = append(l.segments[:0], l.segments[n:]...)
	l.noteRoom()
	// Sync before the freed files are reused, so that their old names cannot return
	// after a crash. If the sync fails, it is unknown which names are on the disk.
	return errors.Join(err, l.fail(l.fs.SyncDir(l.dir)))
}
