package wal

import (
	"errors"
	"fmt"
	"io/fs"
	"sync/atomic"

	"github.com/parley-go/parley/internal/disk"
	"github.com/parley-go/parley/internal/machine"
	"github.com/parley-go/parley/internal/segment"
	"github.com/parley-go/parley/raft"
)

// This file has what a Log does if its disk is full, or if no directory is at its path.

// DiskSpace returns the free and the total bytes of the disk with the directory. free is 0 if the
// Log soon needs a new file for which the disk has no room.
//
// The error matches fs.ErrNotExist while the directory or a file that Open would need is deleted,
// moved or replaced. It is errors.ErrUnsupported if the operating system does not tell the space.
func (l *Log) DiskSpace() (free, total uint64, err error) {
	if err := l.checkFiles(); err != nil {
		return 0, 0, fmt.Errorf("wal: %w", err)
	}
	space, err := l.fs.Space(machine.Of(l.config.Machine).Space)
	if space.Free < l.config.SegmentSize && l.needsFile.Load() {
		space.Free = 0
	}
	return uint64(space.Free), uint64(space.Total), err
}

func (l *Log) checkFiles() error {
	if err := l.fs.Check(); err != nil {
		return err
	}
	return l.snapshots.checkNamed()
}

// noteRoom updates needsFile. The caller holds mu.
func (l *Log) noteRoom() {
	needs := l.writer.Spares() == 0 && l.writer.Size()-l.writer.End() < l.config.SegmentSize/2
	if needs != l.needsFile.Load() {
		l.needsFile.Store(needs)
	}
}

// makeRoom makes room for records of this size. Without its directory, the Log continues in the
// open file. So a directory that was only moved still gets all entries.
func (l *Log) makeRoom(room int64) error {
	err := l.beginSegment(room)
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	// The new segment may have its name already, and then says where this one ends.
	if !errors.Is(err, segment.ErrNotBegun) && !l.writer.Unlinked() {
		return err
	}
	if extendErr := l.writer.Extend(room); extendErr != nil {
		return errors.Join(err, extendErr)
	}
	l.lastSegment().size = l.writer.Size()
	return nil
}

// An unnamedSnapshot was written after the directory was deleted. The node can send it to a follower
// or write it to a backup, but it does not survive the process, and Compact does not rely on it.
//
// A directory that was only moved gets none. The node would write entries that follow a snapshot
// from a peer, and could not start from that directory without the snapshot.
type unnamedSnapshot struct {
	disk.File
	id    snapshotFile
	users atomic.Int32 // the Log and the readers
}

// Close closes the file after its last user.
func (u *unnamedSnapshot) Close() error {
	if u.users.Add(-1) > 0 {
		return nil
	}
	return u.File.Close()
}

// commitUnnamed makes a complete file the newest snapshot, or closes it.
func (s *snapshots) commitUnnamed(id snapshotFile, f disk.File) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return errors.Join(ErrClosed, f.Close())
	}
	if id.compare(s.newestFile()) < 0 {
		return f.Close()
	}
	s.dropUnnamed()
	s.unnamed = &unnamedSnapshot{File: f, id: id}
	s.unnamed.users.Store(1)
	s.onlyUnnamed.Store(len(s.valid) == 0 || id != s.valid[len(s.valid)-1])
	return nil
}

// dropUnnamed releases the unnamed snapshot, if there is one. The caller holds mu.
func (s *snapshots) dropUnnamed() {
	if s.unnamed != nil {
		_ = s.unnamed.Close() // its data is not needed any more
		s.unnamed = nil
		s.onlyUnnamed.Store(false)
	}
}

// openUnnamed opens the unnamed snapshot. The caller holds mu.
func (s *snapshots) openUnnamed() (raft.SnapshotReader, error) {
	s.unnamed.users.Add(1)
	return readSnapshot(s.unnamed, s.path(s.unnamed.id.name()))
}

// checkNamed returns an error if the directory lacks the newest snapshot.
func (s *snapshots) checkNamed() error {
	if s.onlyUnnamed.Load() {
		return fmt.Errorf("the newest snapshot is not saved, because %w", disk.Lost(s.dir))
	}
	return nil
}
