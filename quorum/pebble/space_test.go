package pebble

import (
	"fmt"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"
)

// A reportingDisk has a given number of free bytes, whatever is written to it.
type reportingDisk struct {
	vfs.FS
	free *atomic.Uint64
}

func (d reportingDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: d.free.Load(), TotalBytes: 1 << 30}, nil
}

func TestTombstonesMayUseAPartOfTheReserve(t *testing.T) {
	disk := reportingDisk{vfs.NewMem(), new(atomic.Uint64)}
	disk.free.Store(50 << 20)
	s := openIn(t, disk)
	tombstone := record("")
	tombstone.Deleted = true
	require.ErrorIs(t, s.Put("k", record("v")), syscall.ENOSPC)
	require.NoError(t, s.Put("k", tombstone))

	disk.free.Store(30 << 20)
	require.ErrorContains(t, s.Put("other", tombstone), "the disk is full: it has 30 MiB free, and needs 40")
	require.NoError(t, s.Delete("k"))
}

func TestWritesSoonNoticeThatALargeDiskHasFilledUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := reportingDisk{vfs.NewMem(), new(atomic.Uint64)}
		var space spaceChecker
		disk.free.Store(ampleSpace)
		require.NoError(t, space.check(disk, "", minFreeForValues))
		disk.free.Store(0)
		require.NoError(t, space.check(disk, "", minFreeForValues), "without asking the disk")
		time.Sleep(ampleTime)
		require.ErrorIs(t, space.check(disk, "", minFreeForValues), syscall.ENOSPC)
	})
}

func TestDiskSpaceLeavesOutTheReserve(t *testing.T) {
	disk := reportingDisk{vfs.NewMem(), new(atomic.Uint64)}
	disk.free.Store(1 << 30)
	s := openIn(t, disk)
	for onDisk, want := range map[uint64]uint64{100 << 20: 36 << 20, 50 << 20: 0} {
		disk.free.Store(onDisk)
		free, total, err := s.DiskSpace()
		require.NoError(t, err)
		require.Equal(t, want, free)
		require.EqualValues(t, 1<<30, total)
	}
}

func TestOpenRefusesADiskWithoutRoomForItsLog(t *testing.T) {
	disk := reportingDisk{vfs.NewMem(), new(atomic.Uint64)}
	disk.free.Store(1 << 30)
	s := openIn(t, disk)
	large := record(string(make([]byte, 50<<10)))
	for i := range 100 {
		require.NoError(t, s.Put(fmt.Sprint(i), large))
	}
	require.NoError(t, s.Close())

	disk.free.Store(4 << 20)
	_, err := open(disk, s.dir, Config{})
	require.ErrorIs(t, err, syscall.ENOSPC)

	disk.free.Store(10 << 20) // too little for writes
	requireValue(t, openIn(t, disk), "7", string(large.Value))
}

func TestATableWithoutRoomIsTriedRarelyAndReported(t *testing.T) {
	var full atomic.Bool
	var attempts atomic.Int64
	s := openIn(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if full.Load() && op.Kind == errorfs.OpCreate && filepath.Ext(op.Path) == ".sst" {
			attempts.Add(1)
			return syscall.ENOSPC
		}
		return nil
	})))
	require.NoError(t, s.Put("k", record("old")))
	full.Store(true)
	flushed, err := s.db.AsyncFlush()
	require.NoError(t, err)
	require.Eventually(t, func() bool { return s.Index().Err() != nil }, time.Minute, time.Millisecond)
	require.ErrorIs(t, s.Index().Err(), syscall.ENOSPC)
	require.ErrorContains(t, s.Put("k", record("new")), "the disk is full")
	requireValue(t, s, "k", "old")

	full.Store(false)
	<-flushed
	require.Less(t, attempts.Load(), int64(8))
	require.Eventually(t, func() bool { return s.Index().Err() == nil }, time.Minute, time.Millisecond)
	require.NoError(t, s.Put("k", record("new")))
}

func TestThePauseDoublesAndEndsAtClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		files := &pausingFS{FS: vfs.NewMem(), closing: make(chan struct{})}
		pauseBefore := func(name string) time.Duration {
			start := time.Now()
			file, err := files.Create(name, vfs.WriteCategoryUnspecified)
			require.NoError(t, err)
			require.NoError(t, file.Close())
			return time.Since(start)
		}
		require.Zero(t, pauseBefore("1.sst"))
		for _, seconds := range []time.Duration{1, 2, 4, 8, 16, 30, 30} {
			files.noteResult(syscall.ENOSPC)
			require.Zero(t, pauseBefore("2.log"))
			require.Equal(t, seconds*time.Second, pauseBefore("3.sst"))
		}
		time.Sleep(forgetFailure)
		require.NoError(t, files.failure())

		files.noteResult(syscall.ENOSPC)
		time.AfterFunc(time.Millisecond, func() { close(files.closing) })
		require.Equal(t, time.Millisecond, pauseBefore("4.sst"))
	})
}
