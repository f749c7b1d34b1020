//go:build linux || darwin

package pebble

import (
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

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

func TestLostDirectoryStopsWritesButNotReads(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	s := openWithTable(t, dir)
	require.NoError(t, os.Rename(dir, dir+".old"))
	s.space.ampleAt.Store(nil)
	require.ErrorIs(t, s.Put("k", record("v")), fs.ErrNotExist, "without a call of DiskSpace")
	require.NoError(t, os.Rename(dir+".old", dir))
	require.NoError(t, s.Put("k", record("v")))

	require.NoError(t, os.RemoveAll(dir))
	require.ErrorIs(t, spaceError(s), fs.ErrNotExist)
	require.ErrorIs(t, s.Delete("k"), fs.ErrNotExist)
	_, err := s.WriteTo(io.Discard)
	require.ErrorIs(t, err, fs.ErrNotExist)
	require.NoDirExists(t, dir)
	var entries []quorum.Entry
	for e, err := range s.Scan() {
		require.NoError(t, err)
		entries = append(entries, e)
	}
	require.Len(t, entries, 3)
	require.NoError(t, s.Close())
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

func TestTablesThatCannotBeWrittenAreReported(t *testing.T) {
	s := openIn(t, vfs.NewMem())
	require.NotErrorIs(t, spaceError(s), syscall.EIO)
	s.files.noteResult(&fs.PathError{Op: "write", Path: "1.sst", Err: syscall.EIO})
	require.ErrorIs(t, spaceError(s), syscall.EIO)
	require.NoError(t, s.Put("k", record("v")))
	s.files.noteResult(nil)
	require.NotErrorIs(t, spaceError(s), syscall.EIO)
}
