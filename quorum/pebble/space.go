package pebble

import (
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/parley-go/parley/internal/disk"
)

// The space that writes must leave on the disk. Pebble needs it for its log and its list of tables,
// where it cannot survive a failed write. Tombstones may take a part of it, so that users can delete.
const (
	minFreeForValues     = 64 << 20
	minFreeForTombstones = 40 << 20
)

// DiskSpace returns the bytes that values may still take, and the total bytes of the disk. The first
// number is 64 MiB below the free space, because writes must leave that much to Pebble.
//
// The error matches fs.ErrNotExist if the directory or a file with data was deleted, moved or replaced.
// It is also an error if the disk keeps failing while Pebble writes or merges its tables.
func (s *Storage) DiskSpace() (free, total uint64, err error) {
	if err := s.checkFiles(); err != nil {
		return 0, 0, fmt.Errorf("pebble: %w", err)
	}
	usage, err := s.files.GetDiskUsage(s.dir)
	if errors.Is(err, vfs.ErrUnsupported) {
		return 0, 0, errors.ErrUnsupported
	}
	return usage.AvailBytes - min(usage.AvailBytes, minFreeForValues), usage.TotalBytes, err
}

func (s *Storage) checkFiles() error {
	if s.watched != nil && !s.files.isClosing() {
		if err := s.watched.names.Check(); err != nil {
			return err
		}
	}
	return s.tables.failure()
}

// checkFreeSpace returns an error if the disk has fewer free bytes than needed.
func checkFreeSpace(files vfs.FS, dir string, needed uint64) error {
	return checkEnough(freeSpace(files, dir), needed)
}

// freeSpace returns the free bytes of the disk, or the highest number if the file system cannot tell.
func freeSpace(files vfs.FS, dir string) uint64 {
	usage, err := files.GetDiskUsage(dir)
	if err != nil {
		return math.MaxUint64
	}
	return usage.AvailBytes
}

func checkEnough(free, needed uint64) error {
	if free >= needed {
		return nil
	}
	return fmt.Errorf("the disk is full: it has %d MiB free, and needs %d: %w", free>>20, needed>>20, syscall.ENOSPC)
}

// Writes cannot fill a disk with ampleSpace within ampleTime.
const (
	ampleSpace = 2 << 30
	ampleTime  = 50 * time.Millisecond
)

// A spaceChecker saves the system call of most writes while the disk has ample space. It is safe for
// concurrent use.
type spaceChecker struct {
	ampleAt atomic.Pointer[time.Time]
}

// check is like checkFreeSpace, for less than ampleSpace.
func (c *spaceChecker) check(files vfs.FS, dir string, needed uint64) error {
	if at := c.ampleAt.Load(); at != nil && time.Since(*at) < ampleTime {
		return nil
	}
	now, free := time.Now(), freeSpace(files, dir)
	if free >= ampleSpace {
		c.ampleAt.Store(&now)
	}
	return checkEnough(free, needed)
}

// checkSpaceForOpen refuses a disk on which Pebble could not turn its logs into a table, because
// pebble.Open tries that until it succeeds.
func checkSpaceForOpen(files vfs.FS, dir string, names []string) error {
	const margin = 2 << 20
	var logBytes int64
	for _, name := range names {
		if !hasLogs([]string{name}) {
			continue
		}
		info, err := files.Stat(files.PathJoin(dir, name))
		if err != nil {
			return err
		}
		logBytes += info.Size()
	}
	// Pebble uses old logs again, so only those of two memtables have writes.
	return checkFreeSpace(files, dir, uint64(min(logBytes, 2*memTableBytes)+margin))
}

// The pause after a table has found no space. It doubles while that happens again.
const (
	minTablePause = time.Second
	maxTablePause = 30 * time.Second
	forgetFailure = 2 * maxTablePause // after which Pebble has given up the work that failed
)

// A pausingFS makes Pebble wait before it creates a table again, after a flush or a compaction has
// found the disk full. Pebble itself would repeat the work at once, without end. The wait is here
// and not in the listener for errors, because Pebble calls that under its lock.
type pausingFS struct {
	vfs.FS
	closing chan struct{} // ends all pauses

	mu       sync.Mutex
	err      error // of the last failure; nil after a success
	failedAt time.Time
	pause    time.Duration
}

// Create implements vfs.FS.
func (f *pausingFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if filepath.Ext(name) == ".sst" {
		f.awaitEndOfPause()
	}
	return f.FS.Create(name, category)
}

// Unwrap implements vfs.FS.
func (f *pausingFS) Unwrap() vfs.FS { return f.FS }

func (f *pausingFS) isClosing() bool {
	select {
	case <-f.closing:
		return true
	default:
		return false
	}
}

func (f *pausingFS) awaitEndOfPause() {
	f.mu.Lock()
	left := f.pause - time.Since(f.failedAt)
	f.mu.Unlock()
	if left <= 0 {
		return
	}
	select {
	case <-time.After(left):
	case <-f.closing:
	}
}

// noteResult is told how a flush or a compaction has ended.
func (f *pausingFS) noteResult(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case err == nil:
		f.err = nil
	case disk.IsNoSpace(err):
		if time.Since(f.failedAt) > forgetFailure {
			f.pause = 0
		}
		f.pause = min(max(2*f.pause, minTablePause), maxTablePause)
		f.failedAt = time.Now()
		f.err = fmt.Errorf("the disk is full: it has no room for the tables that Pebble is writing: %w", err)
	}
}

// failure returns an error while Pebble cannot write its tables.
func (f *pausingFS) failure() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err == nil || time.Since(f.failedAt) > forgetFailure {
		return nil
	}
	return f.err
}
