package pebble

import (
	"archive/tar"
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/quorum/quorumtest"
)

var update = flag.Bool("update", false, "create golden files that are missing")

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func mustOpen(t testing.TB, dir string) *Storage {
	t.Helper()
	s, err := Open(dir, Config{})
	require.NoError(t, err)
	t.Cleanup(func() { _ = s.Close() })
	return s
}

// openIn opens the root of a file system in memory.
func openIn(t *testing.T, files vfs.FS) *Storage {
	t.Helper()
	s, err := open(files, "", Config{})
	require.NoError(t, err)
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func key(i int) string { return fmt.Sprint("key-", i) }

func record(value string) quorum.Record {
	return quorum.Record{Version: quorum.Version{Time: 300, Logical: 2, Node: "ab", Nonce: 7}, Value: []byte(value)}
}

func requireValue(t *testing.T, s *Storage, key, value string) {
	t.Helper()
	r, err := s.Get(key)
	require.NoError(t, err)
	require.Equal(t, value, string(r.Value))
}

// inParallel calls f with 0 to n-1.
func inParallel(t testing.TB, n int, f func(i int) error) {
	const goroutines = 256
	var calls sync.WaitGroup
	for first := range goroutines {
		calls.Go(func() {
			for i := first; i < n && assert.NoError(t, f(i)); i += goroutines {
			}
		})
	}
	calls.Wait()
}

func TestStorage(t *testing.T) {
	quorumtest.TestStorage(t, quorumtest.Config{Open: func(dir string) (quorum.Storage, error) { return Open(dir, Config{}) }})
}

func TestStorageWithLossOfPower(t *testing.T) {
	disks, losses := map[string]*vfs.MemFS{}, 0
	quorumtest.TestStorage(t, quorumtest.Config{
		Open: func(dir string) (quorum.Storage, error) {
			if disks[dir] == nil {
				disks[dir] = vfs.NewCrashableMem()
			}
			return open(disks[dir], "", Config{})
		},
		LosePower: func(s quorum.Storage) (quorum.Storage, error) {
			crash := vfs.CrashCloneCfg{UnsyncedDataPercent: losses / 3 % 2 * 50, RNG: rand.New(rand.NewPCG(uint64(losses), 0))}
			losses++
			after, err := open(s.(*Storage).files.FS.(*vfs.MemFS).CrashClone(crash), "", Config{})
			if err == nil {
				requireIndexMatchesRecords(t, after, crash.RNG)
			}
			return after, err
		},
	})
}

func TestOpenRefusesMistakes(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new", "quorum")
	s := mustOpen(t, dir)
	_, err := Open(dir, Config{})
	require.ErrorIs(t, err, ErrLocked)
	_, err = Open("", Config{})
	require.ErrorIs(t, err, quorum.ErrInvalid)
	_, err = Open(t.TempDir(), Config{CacheBytes: 64})
	require.ErrorContains(t, err, "CacheBytes")
	require.ErrorIs(t, s.Put("", record("v")), quorum.ErrInvalid)

	require.NoError(t, s.db.Set([]byte{totalsTag}, []byte{layout + 1}, pebble.Sync))
	require.NoError(t, s.Close())
	require.ErrorIs(t, s.Put("k", record("v")), quorum.ErrClosed)
	for range 2 { // a failed Open keeps no lock
		_, err = Open(dir, Config{})
		require.ErrorIs(t, err, quorum.ErrNewerFormat)
	}

	require.NoError(t, os.Remove(filepath.Join(dir, markerFile)))
	_, err = Open(dir, Config{})
	require.ErrorContains(t, err, "not that of a quorum store")
}

func TestOpenRefusesTheDirectoryOfAnotherStorage(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(dir, "lost+found"), 0o700))
	for _, name := range []string{".keep", "._000001.sst", "Thumbs.db", "desktop.ini", "quorum.db"} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
	}
	s, err := Open(dir, Config{})
	if err == nil {
		_ = s.Close()
	}
	require.ErrorIs(t, err, quorum.ErrInvalid)
	require.ErrorContains(t, err, "quorum.db")
	removeFiles(t, dir, "quorum.db")
	mustOpen(t, dir)
}

func glob(t *testing.T, dir, pattern string) []string {
	paths, err := filepath.Glob(filepath.Join(dir, pattern))
	require.NoError(t, err)
	require.NotEmpty(t, paths)
	return paths
}

func removeFiles(t *testing.T, dir, pattern string) {
	for _, path := range glob(t, dir, pattern) {
		require.NoError(t, os.Remove(path))
	}
}

// newDirectory returns one with a key in a table and some in the log.
func newDirectory(t *testing.T) string {
	s := mustOpen(t, t.TempDir())
	require.NoError(t, s.Put("table", record("v")))
	require.NoError(t, s.db.Flush())
	for i := range 8 {
		require.NoError(t, s.Put(key(i), record(strings.Repeat("v", 30<<10))))
	}
	require.NoError(t, s.Close())
	return s.dir
}

func TestOpenKeepsTheDataIfFilesAreMissing(t *testing.T) {
	for _, pattern := range []string{"marker.manifest.*", "marker.*", "MANIFEST-*", "*.sst"} {
		dir := newDirectory(t)
		logs := glob(t, dir, "*.log")
		removeFiles(t, dir, pattern)
		tables, _ := filepath.Glob(filepath.Join(dir, "*.sst"))
		_, err := Open(dir, Config{})
		require.Error(t, err, pattern)
		require.Subset(t, glob(t, dir, "*"), append(logs, tables...), pattern)
	}
}

func TestADamagedLogIsNotTakenForItsEnd(t *testing.T) {
	dir := newDirectory(t)
	logs := glob(t, dir, "*.log")
	flipBit(t, logs[len(logs)-1], 1000)
	_, err := Open(dir, Config{})
	require.ErrorIs(t, err, quorum.ErrCorrupt)
}

func flipBit(t *testing.T, path string, at int) {
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	data[at] ^= 1
	require.NoError(t, os.WriteFile(path, data, 0o600))
}

// unpack unpacks a backup into a new directory.
func unpack(t *testing.T, s *Storage, dir string) {
	var backup bytes.Buffer
	n, err := s.WriteTo(&backup)
	require.NoError(t, err)
	require.EqualValues(t, backup.Len(), n)
	require.NoError(t, os.Mkdir(dir, 0o755))
	for archive := tar.NewReader(&backup); ; {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		require.NoError(t, err)
		data, err := io.ReadAll(archive)
		require.NoError(t, errors.Join(err, os.WriteFile(filepath.Join(dir, header.Name), data, 0o644)))
	}
}

func TestABackupHasTheRecordsOfItsTime(t *testing.T) {
	s, dir := mustOpen(t, newDirectory(t)), filepath.Join(t.TempDir(), "backup")
	require.NoError(t, s.Put("k", record("before")))
	unpack(t, s, dir)
	require.NoError(t, s.Put("k", record("after")))
	left, err := os.ReadDir(filepath.Join(s.dir, backupsDir))
	require.NoError(t, err)
	require.Empty(t, left)
	backup := mustOpen(t, dir)
	requireValue(t, backup, "k", "before")
	requireValue(t, backup, "table", "v")
	require.False(t, backup.incomplete.Load())
}

// A smallDisk says that it is full while full is set.
type smallDisk struct {
	vfs.FS
	full *atomic.Bool
}

func (d smallDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	if d.full.Load() {
		return vfs.DiskUsage{AvailBytes: 1 << 20, TotalBytes: 1 << 30}, nil
	}
	return vfs.DiskUsage{AvailBytes: 1 << 30, TotalBytes: 1 << 30}, nil
}

func TestAFullDiskFailsOnlyThePut(t *testing.T) {
	var full atomic.Bool
	s := openIn(t, smallDisk{vfs.NewMem(), &full})
	require.NoError(t, s.Put("k", record("old")))
	full.Store(true)
	require.ErrorContains(t, s.Put("k", record("new")), "the disk is full")
	requireValue(t, s, "k", "old")
	require.NoError(t, errors.Join(s.Delete("other"), s.SaveState([]byte("state"))))
	full.Store(false)
	require.NoError(t, s.Put("k", record("new")))
}

func TestAfterAFailedSyncNoCallSucceeds(t *testing.T) {
	var failing atomic.Bool
	files := vfs.NewMem()
	s := openIn(t, errorfs.Wrap(files, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if failing.Load() && (op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData) {
			return errorfs.ErrInjected
		}
		return nil
	})))
	require.NoError(t, s.Put("old", record("v")))
	failing.Store(true)
	require.ErrorContains(t, s.Put("k", record("v")), "injected")
	failing.Store(false)
	_, err := s.Get("k")
	require.ErrorContains(t, err, "must restart")
	require.Error(t, s.SaveState([]byte("state")))
	require.Error(t, s.Index().Err())
	_ = s.Close()
	requireValue(t, openIn(t, files), "old", "v")
}

func writeGoldenRecords(t *testing.T, s *Storage) {
	expiring, tombstone := record("expires"), record("")
	expiring.Expires, tombstone.Deleted = 400, true
	require.NoError(t, errors.Join(s.Put("a", record("value")), s.Put("b", expiring), s.db.Flush(), s.Put("c", tombstone), s.SaveState([]byte("state"))))
}

func dump(t *testing.T, s *Storage) string {
	var text strings.Builder
	require.NoError(t, s.ascend([]byte{0}, []byte{0xff}, func(key, value []byte) (bool, error) {
		fmt.Fprintf(&text, "%c %x %x\n", key[0], key[1:], value)
		return true, nil
	}))
	return text.String()
}

func TestTheLayoutIsFrozen(t *testing.T) {
	const goldenDump, goldenDir = "testdata/release3/layout.golden", "testdata/release3/directory"
	s := mustOpen(t, t.TempDir())
	writeGoldenRecords(t, s)
	if _, err := os.Stat(goldenDir); *update && err != nil {
		unpack(t, s, goldenDir)
		require.NoError(t, os.WriteFile(goldenDump, []byte(dump(t, s)), 0o644))
	}
	want, err := os.ReadFile(goldenDump)
	require.NoError(t, err)
	require.Equal(t, string(want), dump(t, s))

	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, os.DirFS(goldenDir)))
	old := mustOpen(t, dir)
	require.Equal(t, string(want), dump(t, old))
	requireIndexMatchesRecords(t, old, rand.New(rand.NewPCG(1, 2)))
}
