package wal

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/parley-go/parley/internal/segment"
	"github.com/parley-go/parley/raft"
)

// maxKeptBuffer is the size above which the buffer for records is not used again.
const maxKeptBuffer = 4 << 20

// Save writes the batch with one write and one sync. After a crash, the log has the whole
// batch or nothing of it. A Lazy batch is not synced, unless its term or vote is new. The
// next sync includes it.
//
// The error is ErrInvalid if the batch is invalid. After any other error, the Log is
// read-only.
func (l *Log) Save(b raft.Batch) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.loaded = nil
	if l.err != nil {
		return l.err
	}
	//lint:ignore SA1019 programs of release 1 set it
	b.ResetTo = cmp.Or(b.ResetTo, b.Restart)
	sync := !b.Lazy || b.Hard.Term != l.hard.Term || b.Hard.Vote != l.hard.Vote || b.Hard.VoteDisk != l.hard.VoteDisk
	if len(b.Entries) == 0 && b.ResetTo == 0 && b.Hard == l.hard {
		if sync {
			return l.fail(l.writer.Sync())
		}
		return nil
	}
	return l.write(&b, sync, maxStateRecord)
}

// write appends a record. If the segment does not have enough space for it and for
// reserve more bytes, write starts a new one. After any error except ErrInvalid, the log
// is read-only.
func (l *Log) write(b *raft.Batch, sync bool, reserve int64) error {
	if b.ResetTo != 0 {
		if newest := l.snapshots.newest(); b.ResetTo > newest+1 {
			return fmt.Errorf("%w: the batch resets the log to index %d, but the newest snapshot ends at %d", ErrInvalid, b.ResetTo, newest)
		}
	}
	buffer, err := appendBatch(append(l.buffer[:0], make([]byte, segment.PayloadOffset)...), b, cmp.Or(b.ResetTo, l.nextIndex))
	if l.buffer = buffer; cap(buffer) > maxKeptBuffer {
		l.buffer = nil
	}
	if err != nil {
		return err
	}
	room := segment.RecordSize(int64(len(buffer)-segment.PayloadOffset)) + reserve
	if l.writer.End()+room > l.writer.Size() {
		if err := l.makeRoom(room); err != nil {
			return l.fail(err)
		}
	}
	l.syncRecorded = len(b.Entries) == 0 && b.ResetTo == 0 && b.Hard == l.hard && l.writer.Synced() == l.writer.End()
	if err := l.writer.Append(buffer); err != nil {
		return l.fail(err)
	}
	l.hard = b.Hard
	l.noteRoom()
	l.nextIndex = l.lastSegment().addBatch(b, l.nextIndex)
	if !sync {
		return nil
	}
	return l.fail(l.writer.Sync())
}

// beginSegment starts a new segment with space for room bytes of records.
func (l *Log) beginSegment(room int64) error {
	if err := l.writer.Begin(encodeHeaderState(l.nextIndex, l.hard), room); err != nil {
		return err
	}
	l.segments = append(l.segments, segmentInfo{number: l.writer.Number(), size: l.writer.Size()})
	return nil
}

// Compact removes the segments that have only entries up to index. The Log has up to two
// snapshots. Compact keeps the entries after the older one, because that snapshot is useless
// without them, unless Config.DisableSnapshotCheck is set.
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
	n := 0
	var err error
	for n < len(l.segments)-1 && l.segments[n].last <= index && err == nil {
		if err = l.writer.Free(l.segments[n].number, l.segments[n].size); err == nil {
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
