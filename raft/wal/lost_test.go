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
	"github.com/parley-go/parley/internal/machine"
	"github.com/parley-go/parley/internal/segment"
	"github.com/parley-go/parley/internal/testkit/faultdisk"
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
		t.Skip("needs a system on which a file can be deleted or moved while it is written, and that tells the free space")
	}
}

func onDisk(d *faultdisk.Disk, free *int64) Config {
	space := func(string) (disk.Space, error) { return disk.Space{Free: *free, Total: 1 << 40}, nil }
	return Config{Machine: machine.Simulate(&machine.Parts{Disk: d, Space: space})}
}

func TestDeletedDirectoryIsReportedAndTheLogContinues(t *testing.T) {
	needUnlink(t)
	parent := t.TempDir()
	dir := filepath.Join(parent, "node", "state")
	l := openBusy(t, dir, Config{})
	l.work()
	require.NoError(t, os.RemoveAll(filepath.Dir(dir)))
	assert.ErrorIs(t, l.spaceError(), fs.ErrNotExist)
	l.work()
	assert.ErrorIs(t, l.spaceError(), disk.ErrLost)
	assert.EqualValues(t, minSegmentSize, l.writer.Size(), "the deleted file must not grow")
	left, err := os.ReadDir(parent)
	require.NoError(t, err)
	assert.Empty(t, left)

	require.NoError(t, os.MkdirAll(dir, 0o700))
	l.work()
	assert.ErrorContains(t, l.spaceError(), identityName)
	l.requireWhole(dir)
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
		l := openBusy(t, dir, Config{})
		l.work()
		require.NoError(t, os.Rename(dir, dir+".old"))
		l.add(20)
		require.NoError(t, l.Compact(l.last))
		assert.ErrorIs(t, l.spaceError(), disk.ErrLost)
		if !back {
			l.requireWhole(dir + ".old")
			continue
		}
		require.NoError(t, os.Rename(dir+".old", dir))
		assert.NoError(t, l.spaceError())
		l.work()
		assert.NoError(t, l.spaceError())
		l.requireWhole(dir)
	}
}

// A node relies on a snapshot from a peer as soon as it is committed.
func TestSnapshotThatASurvivingDirectoryLacksIsNotCommitted(t *testing.T) {
	needUnlink(t)
	for _, fault := range []string{"moved before", "moved during", "temporary file deleted"} {
		t.Run(fault, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "state")
			l := openBusy(t, dir, Config{})
			l.add(2)
			info := raft.SnapshotInfo{Index: 100, Term: 1}
			w, err := l.CreateSnapshot(info)
			require.NoError(t, err)
			if fault == "temporary file deleted" {
				require.NoError(t, os.Remove(l.path(w.(*snapshotWriter).temp)))
			} else {
				require.NoError(t, os.Rename(dir, dir+".old"))
				dir += ".old"
			}
			if fault == "moved before" {
				_, err = l.CreateSnapshot(info)
				_ = w.Abort() // cannot remove its file
			} else {
				err = w.Commit()
			}
			require.ErrorIs(t, err, fs.ErrNotExist)
			require.ErrorIs(t, l.Save(raft.Batch{Hard: raft.HardState{Term: 1}, ResetTo: 101}), ErrInvalid)
			l.requireWhole(dir)
		})
	}
}

// A movingDisk moves a directory as soon as a new segment has its name.
type movingDisk struct {
	disk.OS
	to string // empty until the directory is to be moved
}

func (d *movingDisk) Rename(from, to string) error {
	if err := d.OS.Rename(from, to); err != nil || d.to == "" {
		return err
	}
	return os.Rename(filepath.Dir(to), d.to)
}

func TestSegmentDoesNotGrowAfterTheNextHasItsName(t *testing.T) {
	needUnlink(t)
	dir, files := filepath.Join(t.TempDir(), "state"), &movingDisk{}
	log, err := open(files, dir, Config{SegmentSize: minSegmentSize})
	require.NoError(t, err)
	l := &busyLog{Log: log, t: t}
	l.add(3)
	files.to = dir + ".old"
	entry := raft.Entry{Index: 4, Term: 1, Data: make([]byte, 1000)}
	require.ErrorIs(t, l.Save(raft.Batch{Hard: raft.HardState{Term: 1}, Entries: []raft.Entry{entry}}), disk.ErrLost)
	l.requireWhole(files.to)
}

func TestLogHealsInACopyOfItsDirectory(t *testing.T) {
	needUnlink(t)
	for _, link := range []bool{false, true} {
		root := t.TempDir()
		dir, old, fresh := filepath.Join(root, "state"), filepath.Join(root, "old"), filepath.Join(root, "new")
		if link {
			require.NoError(t, os.Mkdir(old, 0o700))
			require.NoError(t, os.Symlink(old, dir))
		}
		l := openBusy(t, dir, Config{})
		l.add(7)
		require.NoError(t, os.CopyFS(fresh, os.DirFS(dir)))
		if link {
			require.NoError(t, os.Remove(dir))
			require.NoError(t, os.Symlink(fresh, dir))
		} else {
			require.NoError(t, os.Rename(dir, old))
			require.NoError(t, os.Rename(fresh, dir))
		}
		for range 7 {
			l.add(1)
			require.ErrorIs(t, l.spaceError(), disk.ErrLost, "the copy lacks entry 8")
		}
		require.NoError(t, os.RemoveAll(old))
		l.work()
		require.NoError(t, l.spaceError())
		l.requireWhole(dir)
	}
}

func TestCompactDoesNotRelyOnAnUnnamedSnapshot(t *testing.T) {
	d, free := faultdisk.New(1), int64(1<<30)
	config := onDisk(d, &free)
	config.DisableSnapshotCheck = true
	l := openBusy(t, "/state", config)
	l.add(7)
	d.RemoveAll("/state")
	l.snapshot()
	require.NoError(t, d.MakeDir("/state"))
	require.NoError(t, l.Compact(l.last))
	assert.Len(t, l.segments, 3)
}

// Each file is deleted or replaced by its older state. The log then either has all entries after a
// crash, or it has reported the loss up to the crash.
func TestLostFileIsReportedWhileARestartWouldMissEntries(t *testing.T) {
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
				l.add(later)
				reported := l.spaceError() != nil
				d.Crash()
				report, err := verify(d, "/state")
				whole := err == nil && report.Last == l.last && report.Identity != raft.Identity{}
				assert.True(t, whole || reported, "%s: %v", name, err)
			}
		}
	}
}

func TestLastSegmentMayReturnAfterClose(t *testing.T) {
	d, free := faultdisk.New(1), int64(1<<30)
	l := openBusy(t, "/state", onDisk(d, &free))
	l.add(7)
	last := l.path(segment.Name(l.writer.Number()))
	data, err := d.ReadFile(last)
	require.NoError(t, err)
	d.RemoveAll(last)
	require.ErrorIs(t, l.spaceError(), disk.ErrLost)
	require.NoError(t, l.Close())
	d.WriteFile(last, data)
	report, err := verify(d, "/state")
	require.NoError(t, err)
	assert.Equal(t, l.last, report.Last)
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
	for _, name := range []string{identityName, segment.Name(1)} {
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

func TestSnapshotOfADeletedDirectoryCanBeReadAgain(t *testing.T) {
	d, free := faultdisk.New(1), int64(1<<30)
	l := openBusy(t, "/state", onDisk(d, &free))
	d.RemoveAll("/state")
	snapshot(t, l.Log, 5, "state")
	for range 2 {
		require.Equal(t, "state", content(t, l.Log))
	}
}
