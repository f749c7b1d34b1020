package wal

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/disk"
	"github.com/parley-go/parley/internal/segment"
	"github.com/parley-go/parley/internal/testkit/faultdisk"
	"github.com/parley-go/parley/raft"
)

// setFree makes the disk of a log report this much free space. Call it in a synctest bubble, where the
// timers of the surplus fire only while the test sleeps.
func setFree(l *Log, free int64) {
	l.surplus.measure = func(string) (disk.Space, error) { return disk.Space{Free: free}, nil }
}

func awaitExpiry() {
	time.Sleep(surplusLifetime)
	synctest.Wait()
}

// A spareFS counts how many spares are created, and how many segments and spares are deleted.
type spareFS struct {
	*faultdisk.Disk
	created, deleted int
	beforeDelete     func() error // may be nil
}

func (s *spareFS) Create(name string) (disk.File, error) {
	if filepath.Ext(name) == ".spare" {
		s.created++
	}
	return s.Disk.Create(name)
}

func (s *spareFS) Remove(name string) error {
	if filepath.Ext(name) == snapshotExt {
		return s.Disk.Remove(name)
	}
	if s.beforeDelete != nil {
		if err := s.beforeDelete(); err != nil {
			return err
		}
	}
	s.deleted++
	return s.Disk.Remove(name)
}

// openCounted opens a log on a disk that reports this much free space.
func openCounted(t *testing.T, free int64) (*busyLog, *spareFS) {
	fs := &spareFS{Disk: faultdisk.New(1)}
	l, err := open(fs, dir, Config{SegmentSize: minSegmentSize, DisableSnapshotCheck: true})
	require.NoError(t, err)
	setFree(l, free)
	busy := &busyLog{Log: l, t: t}
	busy.add(1)
	return busy, fs
}

// cycle fills and frees five segments, as a group does with the default settings.
func (l *busyLog) cycle() {
	l.t.Helper()
	l.add(3 * 5)
	l.snapshot()
}

const surplusOfACycle = 5 - segment.MaxSpares

func TestBusyLogNeitherDeletesNorCreatesSegments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, fs := openCounted(t, ampleSpace)
		l.cycle()
		created := fs.created
		for range 10 {
			time.Sleep(surplusLifetime * 3 / 4) // the timer of the cycle before fires
			synctest.Wait()
			l.cycle()
		}
		require.Equal(t, created, fs.created)
		require.Zero(t, fs.deleted)
	})
}

func TestSurplusNeedsAmpleSpace(t *testing.T) {
	for name, measure := range map[string]func(string) (disk.Space, error){
		"too little": func(string) (disk.Space, error) { return disk.Space{Free: ampleSpace - 1}, nil },
		"unknown":    func(string) (disk.Space, error) { return disk.Space{}, errors.ErrUnsupported },
	} {
		t.Run(name, func(t *testing.T) {
			l, fs := openCounted(t, 0)
			l.surplus.measure = measure
			l.cycle()
			require.Equal(t, surplusOfACycle, fs.deleted)
		})
	}
}

func TestSurplusHasAtMost48MiB(t *testing.T) {
	for name, c := range map[string]struct {
		segmentSize, fileSize int64
		files                 int
	}{
		"default":        {defaultSegmentSize, defaultSegmentSize, 3},
		"small segments": {1 << 20, 1 << 20, 48},
		"no divisor":     {25 << 20, 25 << 20, 1},
		"large segments": {64 << 20, 64 << 20, 0},
		"large batch":    {1 << 20, 1<<20 + 1, 0},
	} {
		t.Run(name, func(t *testing.T) {
			s := surplus{fileSize: c.segmentSize}
			for s.fits(segmentInfo{size: c.fileSize}) {
				s.numbers = append(s.numbers, 1)
			}
			require.Len(t, s.numbers, c.files)
		})
	}
}

// Two logs get the same calls, and one of them never has a surplus.
func TestSurplusLeavesNoTraceInTheUsedSpace(t *testing.T) {
	for name, end := range map[string]func(*testing.T, *busyLog, *spareFS){
		"idle":  func(*testing.T, *busyLog, *spareFS) { awaitExpiry() },
		"close": func(t *testing.T, l *busyLog, _ *spareFS) { require.NoError(t, l.Close()) },
		"power cut on a full disk": func(t *testing.T, l *busyLog, fs *spareFS) {
			fs.Crash()
			fs.SetFull(true)
			require.Equal(t, l.last, mustOpen(t, fs.Disk).Report().Last)
		},
		"disk fills": func(t *testing.T, l *busyLog, _ *spareFS) {
			setFree(l.Log, 0)
			require.NoError(t, l.Compact(0))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				seeds(t, 5, func(t *testing.T, _ uint64, r *rand.Rand) {
					with, withFS := openCounted(t, ampleSpace)
					without, withoutFS := openCounted(t, 0)
					for range 6 {
						before, after := 1+r.IntN(30), r.IntN(15)
						for _, l := range []*busyLog{with, without} {
							l.add(before)
							l.snapshot()
							l.add(after)
						}
					}
					// A deleted snapshot keeps its space until the next sync, which only one log may make.
					require.NoError(t, errors.Join(withFS.SyncDir(dir), withoutFS.SyncDir(dir)))
					end(t, with, withFS)
					end(t, without, withoutFS)
					require.Equal(t, withoutFS.Used(), withFS.Used())
				})
			})
		})
	}
}

func TestLogWorksWhileASurplusIsDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, fs := openCounted(t, ampleSpace)
		slowDisk := make(chan error)
		fs.beforeDelete = func() error { return <-slowDisk }
		l.cycle()
		awaitExpiry()
		l.cycle()
		close(slowDisk)
		synctest.Wait()
		require.Equal(t, 1, fs.deleted, "the log has used the other files")
		require.Equal(t, l.last, reopen(t, fs.Disk, l.Log).Report().Last)
	})
}

func TestCompactReportsASurplusThatCannotBeDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, fs := openCounted(t, ampleSpace)
		fs.beforeDelete = func() error { return errRefused }
		l.cycle()
		awaitExpiry()
		require.ErrorIs(t, l.Compact(l.last), errRefused)
		fs.beforeDelete = nil
		require.NoError(t, l.Compact(l.last))
		require.Equal(t, surplusOfACycle, fs.deleted)
		l.cycle()
		require.Equal(t, surplusOfACycle, fs.deleted, "the log keeps a surplus again")
	})
}

// Any of the deletions fails, and then the timer of any earlier file fires.
func TestFileThatCannotBeDeletedIsNotReused(t *testing.T) {
	for deleted := range surplusOfACycle {
		for expired := range deleted + 1 {
			t.Run(fmt.Sprintf("deleted=%d,expired=%d", deleted, expired), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					l, fs := openCounted(t, ampleSpace)
					attempts := 0
					fs.beforeDelete = func() error {
						attempts++
						if attempts == deleted+1 {
							return errRefused
						}
						return nil
					}
					l.cycle()
					awaitExpiry()
					require.Equal(t, deleted+1, attempts)
					require.NoError(t, l.surplus.deleteUpTo(uint64(segment.MaxSpares+expired)))
					created := fs.created
					l.add(3 * 5)
					require.Equal(t, created+surplusOfACycle, fs.created)
				})
			})
		}
	}
}

func TestClosedLogDeletesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, fs := openCounted(t, ampleSpace)
		fs.beforeDelete = func() error { return errRefused }
		l.cycle()
		require.NoError(t, l.Close())
		fs.beforeDelete = nil
		awaitExpiry()
		require.Zero(t, fs.deleted)
	})
}

// The power fails at each change, while a log keeps a surplus, uses a part of it and deletes the rest.
func TestCrashAtEveryStepOfASurplusLosesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		seeds(t, 2, func(t *testing.T, seed uint64, _ *rand.Rand) {
			for step, crashed := 1, true; crashed; step++ {
				d := faultdisk.New(seed<<16 + uint64(step))
				w := &workload{model: newModel(), log: mustOpen(t, d)}
				setFree(w.log, ampleSpace)
				require.NoError(t, w.fillSegments(6))
				require.NoError(t, w.takeSnapshot(6))
				w.model.compacted = 6

				d.CrashIn(step)
				err := errors.Join(w.log.Compact(6), w.fillSegments(segment.MaxSpares+1))
				require.NotErrorIs(t, err, errBelieved)
				awaitExpiry()
				_, down := d.List(dir)
				crashed = down != nil
				require.True(t, crashed || err == nil, err)
				d.CrashIn(0)
				d.Crash()

				l := mustOpen(t, d)
				w.model.checkLoaded(t, l)
				require.LessOrEqual(t, l.writer.Spares(), segment.MaxSpares)
			}
		})
	})
}

// fillSegments saves entries, each of which needs a segment of the smallest size.
func (w *workload) fillSegments(count int) error {
	for range count {
		next := max(w.model.now().next, 1)
		batch := raft.Batch{Hard: raft.HardState{Term: 1}, Entries: entries(next, 1, strings.Repeat("x", minSegmentSize/2))}
		if err := w.save(batch); err != nil {
			return err
		}
	}
	return nil
}

func TestSurplusOnTheRealDisk(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("a log keeps no surplus on Windows")
	}
	dir := t.TempDir()
	if space, err := disk.SpaceOf(dir); err != nil || space.Free < 2*ampleSpace {
		t.Skip("needs a disk with ample room")
	}
	synctest.Test(t, func(t *testing.T) {
		l := openBusy(t, dir, Config{DisableSnapshotCheck: true})
		l.add(1)
		l.cycle()
		l.cycle()
		newest := l.path(surplusName(l.writer.Number() - 1))
		require.FileExists(t, newest)
		awaitExpiry()
		require.NoFileExists(t, newest)
		require.NoError(t, l.spaceError())
		l.requireWhole(dir)
	})
}
