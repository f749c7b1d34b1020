//go:build linux || darwin

package pebble

import (
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/disk"
	"github.com/parley-go/parley/quorum"
)

func spaceError(s *Storage) error {
	_, _, err := s.DiskSpace()
	return err
}

// openWithTable returns a Storage with one key in a table, and one in the log.
func openWithTable(t *testing.T, dir string) *Storage {
	s := mustOpen(t, dir)
	require.NoError(t, s.Put("old", record("v")))
	require.NoError(t, s.db.Flush())
	require.NoError(t, s.Put("new", record("v")))
	requireValue(t, s, "old", "v")
	return s
}

func TestEachLostFileIsReported(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, openWithTable(t, dir).Close())
	s := mustOpen(t, dir)
	for _, pattern := range []string{"*.sst", "*.log", "MANIFEST-*", "marker.manifest*", markerFile} {
		paths := glob(t, dir, pattern)
		path := paths[len(paths)-1]
		away := filepath.Join(t.TempDir(), "file")
		require.NoError(t, os.Link(path, away))
		require.NoError(t, os.Remove(path))
		require.ErrorIs(t, spaceError(s), fs.ErrNotExist, path)
		require.NoError(t, os.Rename(away, path))
		require.NoError(t, spaceError(s), path)
	}
}

func TestClosedStorageReportsNoLostFiles(t *testing.T) {
	dir := t.TempDir()
	s := openWithTable(t, dir)
	require.NoError(t, s.Close())
	require.NoError(t, mustOpen(t, dir).Close())
	require.NoError(t, spaceError(s))
}

// putUntilNextLog writes keys until one has begun a new log or fails. It returns how many it has written.
func putUntilNextLog(s *Storage, size int) (n int, err error) {
	for log := s.watched.newestLog(); s.watched.newestLog() == log; n++ {
		if err := s.Put(key(n), record(strings.Repeat("v", size))); err != nil {
			return n, err
		}
	}
	return n, nil
}

func TestMovedDirectoryTakesWritesUntilShortlyBeforeTheNextLog(t *testing.T) {
	for _, c := range []struct{ size, earlierLogs int }{{0, 0}, {10 << 10, 1}, {200 << 10, 7}} {
		dir := filepath.Join(t.TempDir(), "data")
		s := mustOpen(t, dir)
		for range c.earlierLogs {
			_, err := putUntilNextLog(s, c.size)
			require.NoError(t, err)
		}
		require.NoError(t, os.Rename(dir, dir+".old"))
		require.ErrorIs(t, spaceError(s), fs.ErrNotExist)
		taken, err := putUntilNextLog(s, c.size)
		require.ErrorIs(t, err, disk.ErrLost)
		requireValue(t, s, key(taken-1), strings.Repeat("v", c.size))

		require.NoError(t, os.Rename(dir+".old", dir))
		left, err := putUntilNextLog(s, c.size)
		require.NoError(t, err)
		t.Logf("values of %d bytes: %d were taken, and %d more would have fitted", c.size, taken, left-1)
		require.LessOrEqual(t, left-1, taken/5)
		require.NoError(t, s.Close())
		requireValue(t, mustOpen(t, dir), key(taken-1), strings.Repeat("v", c.size))
	}
}

func TestRecordsCanBeReadAfterTheDirectoryWasDeleted(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	s := openWithTable(t, dir)
	require.NoError(t, os.RemoveAll(dir))
	require.ErrorIs(t, spaceError(s), fs.ErrNotExist)
	taken, err := putUntilNextLog(s, 10<<10)
	require.ErrorIs(t, err, disk.ErrLost)
	_, err = s.WriteTo(io.Discard)
	require.ErrorIs(t, err, fs.ErrNotExist)
	require.NoDirExists(t, dir)
	var entries []quorum.Entry
	for e, err := range s.Scan() {
		require.NoError(t, err)
		entries = append(entries, e)
	}
	require.Len(t, entries, 2+taken)
	require.NoError(t, s.Close())
}

func TestCopyOfTheDirectoryGetsTheNextLogs(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	s := openWithTable(t, dir)
	require.NoError(t, os.CopyFS(dir+".new", os.DirFS(dir)))
	require.NoError(t, os.Rename(dir, dir+".old"))
	require.NoError(t, os.Rename(dir+".new", dir))
	for range 2 {
		_, err := putUntilNextLog(s, 100<<10)
		require.NoError(t, err)
		require.FileExists(t, s.watched.newestLog())
		require.ErrorIs(t, spaceError(s), fs.ErrNotExist, "the copy lacks writes")
	}
	requireValue(t, s, "new", "v")
	require.NoError(t, s.Close())
}

func TestLostLogIsReportedUntilATableHasItsWrites(t *testing.T) {
	s := mustOpen(t, t.TempDir())
	require.NoError(t, os.Remove(s.watched.newestLog()))
	_, err := putUntilNextLog(s, 100<<10)
	require.NoError(t, err)
	require.ErrorIs(t, spaceError(s), fs.ErrNotExist)
	require.NoError(t, s.db.Flush())
	s.db.Metrics() // waits for the lock under which Pebble reports the end of the flush
	require.NoError(t, spaceError(s))
}

func TestCompactionsAndBackupsAreNoLoss(t *testing.T) {
	s := mustOpen(t, t.TempDir())
	done := make(chan struct{})
	result := make(chan error, 1)
	go func() {
		for {
			select {
			case <-done:
				result <- nil
				return
			case <-time.After(100 * time.Microsecond):
			}
			if err := spaceError(s); err != nil {
				result <- err
				return
			}
		}
	}()
	for range 5 {
		require.NoError(t, s.Put("k", record("v")))
		require.NoError(t, s.db.Compact(t.Context(), []byte{0}, []byte{255}, false))
		_, err := s.WriteTo(io.Discard)
		require.NoError(t, err)
	}
	close(done)
	require.NoError(t, <-result)
}

// An unreadableFS cannot read one table.
type unreadableFS struct {
	vfs.FS
	table atomic.Pointer[string]
}

func (f *unreadableFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	file, err := f.FS.Open(name, options...)
	if err != nil {
		return nil, err
	}
	return unreadableFile{File: file, name: name, table: &f.table}, nil
}

type unreadableFile struct {
	vfs.File
	name  string
	table *atomic.Pointer[string]
}

func (f unreadableFile) ReadAt(p []byte, offset int64) (int, error) {
	if table := f.table.Load(); table == nil || *table != f.name {
		return f.File.ReadAt(p, offset)
	}
	time.Sleep(100 * time.Millisecond)
	return 0, &fs.PathError{Op: "read", Path: f.name, Err: syscall.EIO}
}

func TestUnreadableTableIsReportedAndDelaysNoFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		files := &unreadableFS{FS: vfs.NewMem()}
		s := openIn(t, files)
		defer files.table.Store(nil)
		synctest.Wait()
		flush := func() {
			require.NoError(t, s.db.Set([]byte("\xf0a"), nil, nil))
			require.NoError(t, s.db.Set([]byte("\xf0z"), nil, nil))
			start := time.Now()
			require.NoError(t, s.db.Flush())
			require.Less(t, time.Since(start), minTablePause/2)
			time.Sleep(time.Second)
		}
		flush()
		names, err := files.List("")
		require.NoError(t, err)
		first := slices.IndexFunc(names, func(name string) bool { return filepath.Ext(name) == ".sst" })
		files.table.Store(&names[first])
		for range 12 {
			flush()
		}
		require.ErrorIs(t, spaceError(s), syscall.EIO)
		files.table.Store(nil)
		time.Sleep(time.Second)
		require.NotErrorIs(t, spaceError(s), syscall.EIO)
	})
}

func TestSystemFilesComeAndGoUnnoticed(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, openWithTable(t, dir).Close())
	for _, path := range glob(t, dir, "*") {
		require.NoError(t, os.WriteFile(filepath.Join(dir, "._"+filepath.Base(path)), []byte("foreign"), 0o600))
	}
	s := mustOpen(t, dir)
	requireValue(t, s, "old", "v")
	requireValue(t, s, "new", "v")
	removeFiles(t, dir, "._*")
	require.NoError(t, spaceError(s))
}
