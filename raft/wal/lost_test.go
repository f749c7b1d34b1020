package wal

import (
	"bytes"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/disk"
	"github.com/parley-go/parley/internal/faultdisk"
	"github.com/parley-go/parley/internal/machine"
	"github.com/parley-go/parley/internal/segment"
	"github.com/parley-go/parley/raft"
)

// A busyLog is a Log with small segments, and the number of its entries.
type busyLog struct {
	*Log
	t    *testing.T
	last uint64
}

func openBusy(t *testing.T, dir string, config Config) *busyLog {
	t.Helper()
	config.SegmentSize = max(config.SegmentSize, minSegmentSize)
	l, err := Open(dir, config)
	require.NoError(t, err)
	t.Cleanup(func() { _ = l.Close() })
	_, err = l.Identify(raft.Identity{Group: "g", Node: "a", Disk: 1})
	require.NoError(t, err)
	return &busyLog{Log: l, t: t}
}

// add saves entries, of which three fill a segment of the smallest size.
func (l *busyLog) add(n int) {
	l.t.Helper()
	for range n {
		l.last++
		entry := raft.Entry{Index: l.last, Term: 1, Data: make([]byte, 1000)}
		require.NoError(l.t, l.Save(raft.Batch{Hard: raft.HardState{Term: 1}, Entries: []raft.Entry{entry}}))
	}
}

// snapshot takes a snapshot, compacts the log, and reads the snapshot.
func (l *busyLog) snapshot() {
	l.t.Helper()
	state := bytes.Repeat([]byte{byte(l.last)}, 100)
	w, err := l.CreateSnapshot(raft.SnapshotInfo{Index: l.last, Term: 1})
	require.NoError(l.t, err)
	_, err = w.Write(state)
	require.NoError(l.t, err)
	require.NoError(l.t, w.Commit())
	require.NoError(l.t, l.Compact(l.last))
	r, err := l.OpenSnapshot()
	require.NoError(l.t, err)
	read, err := io.ReadAll(io.NewSectionReader(r, 0, r.Size()))
	require.NoError(l.t, err)
	require.Equal(l.t, state, read)
	require.NoError(l.t, r.Close())
}

func (l *busyLog) work() {
	l.t.Helper()
	for range 3 {
		l.add(7)
		l.snapshot()
	}
}

func (l *busyLog) spaceError() error {
	_, _, err := l.DiskSpace()
	return err
}

// requireWhole closes the Log, and checks that a directory has all its entries.
func (l *busyLog) requireWhole(dir string) {
	l.t.Helper()
	require.NoError(l.t, l.Close())
	report, err := Verify(dir)
	require.NoError(l.t, err)
	require.Equal(l.t, l.last, report.Last)
}

func needUnlink(t *testing.T) {
	if runtime.GOOS != "linux" && runtime.GOOS != "darwin" {
		t.Skip("needs a system on which open files can be deleted, and that tells the free space")
	}
}

func onDisk(d *faultdisk.Disk, free *int64) Config {
	space := func(string) (disk.Space, error) { return disk.Space{Free: *free, Total: 1 << 40}, nil }
	return Config{Machine: machine.Simulate(&machine.Parts{Disk: d, Space: space})}
}

func TestDeletedDirectoryIsReportedAndTheLogContinues(t *testing.T) {
	needUnlink(t)
	for _, again := range []bool{false, true} {
		parent := t.TempDir()
		dir := filepath.Join(parent, "node", "state")
		l := openBusy(t, dir, Config{})
		l.work()
		require.NoError(t, os.RemoveAll(filepath.Dir(dir)))
		if again {
			require.NoError(t, os.MkdirAll(dir, 0o700))
		}
		assert.ErrorIs(t, l.spaceError(), fs.ErrNotExist)
		l.work()
		assert.ErrorIs(t, l.spaceError(), disk.ErrLost)
		assert.EqualValues(t, minSegmentSize, l.writer.Size(), "the deleted file must not grow")
		require.NoError(t, l.Close())
		require.NoError(t, filepath.WalkDir(parent, func(path string, e fs.DirEntry, err error) error {
			assert.True(t, e.IsDir(), "%s is left", path)
			return err
		}))
	}
}

func TestDeletedDirectoryOnASimulatedDisk(t *testing.T) {
	d, free := faultdisk.New(1), int64(1<<30)
	l := openBusy(t, "/data/state", onDisk(d, &free))
	l.work()
	require.NoError(t, l.spaceError())
	d.RemoveAll("/data")
	l.work()
	assert.ErrorIs(t, l.spaceError(), disk.ErrLost)
	assert.Empty(t, d.Files())
}

func TestRenamedDirectoryGetsAllEntries(t *testing.T) {
	needUnlink(t)
	for _, back := range []bool{false, true} {
		dir := filepath.Join(t.TempDir(), "state")
		l := openBusy(t, dir, Config{DisableSnapshotCheck: back})
		l.work()
		require.NoError(t, os.Rename(dir, dir+".old"))
		l.work()
		assert.ErrorIs(t, l.spaceError(), disk.ErrLost)
		if !back {
			l.requireWhole(dir + ".old")
			continue
		}
		require.NoError(t, os.Rename(dir+".old", dir))
		l.add(7)
		require.NoError(t, l.Compact(l.last))
		_, _, err := Read(copyOfDir(t, dir))
		require.NoError(t, err, "Compact must not rely on a snapshot that has no name")
		l.snapshot()
		assert.NoError(t, l.spaceError())
		l.requireWhole(dir)
	}
}

func copyOfDir(t *testing.T, dir string) string {
	target := t.TempDir()
	require.NoError(t, os.CopyFS(target, os.DirFS(dir)))
	return target
}

// Each file is deleted or replaced by its older state. The log then either has all entries after a
// crash, or it has reported the loss and does not open.
func TestNoLostFileGivesAPartialLog(t *testing.T) {
	for _, replace := range []bool{false, true} {
		for _, later := range []int{0, 1, 7} {
			for i, more := 0, true; more; i++ {
				d, free := faultdisk.New(1), int64(1<<30)
				config := onDisk(d, &free)
				l := openBusy(t, "/state", config)
				l.work()
				l.add(4)
				name := d.Files()[i]
				more = i+1 < len(d.Files())
				old, err := d.ReadFile(name)
				require.NoError(t, err)
				l.add(1)
				d.RemoveAll(name)
				if replace {
					d.WriteFile(name, old)
				}
				reported := l.spaceError() != nil
				l.add(later)
				d.Crash()
				report, err := verify(d, "/state")
				if err != nil {
					assert.True(t, reported, "%s: %v", name, err)
					continue
				}
				assert.Equal(t, l.last, report.Last, name)
				assert.True(t, reported || report.Identity != raft.Identity{}, name)
			}
		}
	}
}

func TestLossOfTheLastSegmentIsNoticedByClose(t *testing.T) {
	d, free := faultdisk.New(1), int64(1<<30)
	l := openBusy(t, "/state", onDisk(d, &free))
	l.add(7)
	d.RemoveAll(l.path(segment.Name(l.writer.Number())))
	require.NoError(t, l.Close())
	_, err := verify(d, "/state")
	assert.ErrorAs(t, err, new(*CorruptError))
}

func TestSnapshotsReplaceLostFiles(t *testing.T) {
	d, free := faultdisk.New(1), int64(1<<30)
	l := openBusy(t, "/state", onDisk(d, &free))
	l.work()
	for _, name := range d.Files() {
		if filepath.Base(name) != identityName {
			d.RemoveAll(name)
		}
	}
	require.ErrorIs(t, l.spaceError(), disk.ErrLost)
	l.work()
	require.NoError(t, l.spaceError())
	d.Crash()
	report, err := verify(d, "/state")
	require.NoError(t, err)
	assert.Equal(t, l.last, report.Last)
}

func TestSegmentThatReturnsEndsTheProblem(t *testing.T) {
	needUnlink(t)
	dir := t.TempDir()
	l := openBusy(t, dir, Config{})
	l.add(7)
	last := l.path(segment.Name(l.writer.Number()))
	require.NoError(t, os.Rename(last, last+".away"))
	require.ErrorIs(t, l.spaceError(), disk.ErrLost)
	require.NoError(t, os.Rename(last+".away", last))
	require.NoError(t, l.spaceError())
	l.requireWhole(dir)
}

func TestNoFalseAlarmWhileTheLogWorks(t *testing.T) {
	d, free := faultdisk.New(1), int64(1<<30)
	l := openBusy(t, "/state", onDisk(d, &free))
	done := make(chan struct{})
	var checker sync.WaitGroup
	checker.Go(func() {
		for assert.NoError(t, l.spaceError()) {
			select {
			case <-done:
				return
			default:
			}
		}
	})
	for range 50 {
		l.work()
	}
	require.NoError(t, l.Close())
	close(done)
	checker.Wait()
}

func TestOtherWaysToTheDirectoryAreNoLoss(t *testing.T) {
	needUnlink(t)
	root := t.TempDir()
	home := filepath.Join(root, "home")
	require.NoError(t, os.MkdirAll(filepath.Join(home, "real"), 0o700))
	require.NoError(t, os.Symlink("real", filepath.Join(home, "link")))
	t.Chdir(home)
	l := openBusy(t, "link", Config{})
	for _, change := range []func() error{
		func() error { return os.Rename(home, home+".old") },
		func() error { return os.Rename(home+".old", home) },
		func() error { return os.Chdir(root) },
		func() error { return os.Mkdir("link", 0o700) },
	} {
		require.NoError(t, change())
		l.work()
		require.NoError(t, l.spaceError())
	}
	l.requireWhole(filepath.Join(home, "real"))
}

func TestFilesMayMoveToANewDirectoryAtTheSamePath(t *testing.T) {
	needUnlink(t)
	dir := filepath.Join(t.TempDir(), "state")
	l := openBusy(t, dir, Config{})
	require.NoError(t, os.Rename(dir, dir+".old"))
	require.NoError(t, os.Mkdir(dir, 0o700))
	for _, name := range []string{lockName, identityName, segment.Name(1)} {
		require.ErrorIs(t, l.spaceError(), disk.ErrLost)
		require.NoError(t, os.Rename(filepath.Join(dir+".old", name), filepath.Join(dir, name)))
	}
	l.add(7)
	l.snapshot()
	require.NoError(t, l.spaceError())
	l.requireWhole(dir)
}

func TestSnapshotSurvivesADeletionWhileItIsWritten(t *testing.T) {
	d, free := faultdisk.New(1), int64(1<<30)
	l := openBusy(t, "/state", onDisk(d, &free))
	w, err := l.CreateSnapshot(raft.SnapshotInfo{Index: 5, Term: 1})
	require.NoError(t, err)
	d.RemoveAll("/state")
	require.NoError(t, w.Commit())
	r, err := l.OpenSnapshot()
	require.NoError(t, err)
	assert.EqualValues(t, 5, r.Info().Index)
	require.NoError(t, r.Close())
}

func TestDiskIsFullIfTheNextSegmentDoesNotFit(t *testing.T) {
	free := int64(39 << 10)
	config := onDisk(faultdisk.New(1), &free)
	config.SegmentSize = 40 << 10
	l := openBusy(t, "/state", config)
	reported := func() int64 {
		free, _, err := l.DiskSpace()
		require.NoError(t, err)
		return int64(free)
	}
	l.add(10)
	assert.Equal(t, free, reported(), "most of the segment is empty")
	l.add(15)
	assert.Zero(t, reported())
	free = config.SegmentSize
	assert.Equal(t, free, reported())

	free--
	l.add(40)
	l.snapshot()
	require.True(t, l.writer.End() > config.SegmentSize/2)
	assert.Equal(t, free, reported(), "there is a spare")
}
