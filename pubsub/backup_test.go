package pubsub

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/disk"
	"github.com/parley-go/parley/retry"
	"github.com/parley-go/parley/transport/sim"
)

// A hookedWriter calls a function before each write. The first write comes before Backup reads a file.
type hookedWriter struct {
	data   bytes.Buffer
	before func()
}

func (w *hookedWriter) Write(p []byte) (int, error) {
	w.before()
	return w.data.Write(p)
}

// backupDuring calls meanwhile after the Log has fixed the contents of the backup.
func (f *fixture) backupDuring(meanwhile func()) ([]byte, error) {
	w := &hookedWriter{before: sync.OnceFunc(meanwhile)}
	err := f.Backup(f.t.Context(), w)
	return w.data.Bytes(), err
}

func (f *fixture) backup() []byte {
	f.t.Helper()
	backup, err := f.backupDuring(func() {})
	require.NoError(f.t, err)
	return backup
}

// restored opens a backup on a new disk, which has lost power after the restore.
func restored(t *testing.T, backup []byte) *fixture {
	t.Helper()
	f := &fixture{t: t, disk: newSizedDisk(1), config: LogConfig{SegmentSize: 4 << 10}}
	require.NoError(t, restoreLog(t.Context(), f.disk, "log", bytes.NewReader(backup)))
	f.disk.Crash()
	f.disk.WriteFile("log/"+lockName, nil) // a simulated lock has no file
	found, err := inspectLog(t.Context(), f.disk, "log", false)
	require.NoError(t, err)
	require.Empty(t, found)
	require.NoError(t, f.reopen())
	t.Cleanup(func() { require.NoError(t, f.Close()) })
	return f
}

// A countingDisk counts the files that are open for reading.
type countingDisk struct {
	disk.Tree
	open   atomic.Int64
	refuse atomic.Bool
}

type countedFile struct {
	disk.File
	open *atomic.Int64
}

func (d *countingDisk) Open(name string) (disk.File, error) {
	if d.refuse.Load() {
		return nil, syscall.EMFILE
	}
	f, err := d.Tree.Open(name)
	if err != nil {
		return nil, err
	}
	d.open.Add(1)
	return countedFile{f, &d.open}, nil
}

func (f countedFile) Close() error {
	f.open.Add(-1)
	return f.File.Close()
}

func (f *fixture) countOpenFiles() *countingDisk {
	d := &countingDisk{Tree: f.disk}
	require.NoError(f.t, f.Close())
	require.NoError(f.t, f.reopenOn(d))
	return d
}

func TestBackupHasMessagesIDsDeadLettersAndProgress(t *testing.T) {
	withLog(t, LogConfig{}, func(t *testing.T, f *fixture) {
		f.add(10, "")
		for _, size := range []int{0, maxChunk - 50, MaxValue} {
			_, err := f.Append(t.Context(), "t", "", bytes.Repeat([]byte{7}, size), ID(strconv.Itoa(size)))
			require.NoError(t, err)
		}
		f.consumeBriefly(Group{}, func(_ context.Context, m Message) error {
			return map[Offset]error{2: errPoison, 5: errPoison, 7: errors.New("later")}[m.Offset]
		})
		require.NoError(t, f.deadLetters()[0].Discard(t.Context()))
		messages := f.messages(Oldest)
		backup, err := f.backupDuring(func() { f.add(1, "too late") })
		require.NoError(t, err)

		r := restored(t, backup)
		require.Equal(t, messages, r.messages(Oldest))
		require.Equal(t, f.topics["t"].messages.ID(), r.topics["t"].messages.ID())
		require.Len(t, r.deadLetters(), 1)
		require.Equal(t, f.deadLetters()[0].Message, r.deadLetters()[0].Message)
		offset, err := r.Append(t.Context(), "t", "", nil, ID("0"))
		require.NoError(t, err)
		require.EqualValues(t, 11, offset)
		r.add(1, "")
		require.NoError(t, r.deadLetters()[0].Redeliver(t.Context()))
		time.Sleep(time.Second)
		require.ElementsMatch(t, []string{"5/1", "7/2", "14/1"}, r.consumeBriefly(Group{}, succeed))
		r.crashAndReopen()
		require.Zero(t, r.status().Unsettled())
	})
}

func TestWrongClockOfARestoreExpiresNoDeadLetter(t *testing.T) {
	withLog(t, LogConfig{}, func(t *testing.T, f *fixture) {
		f.add(1, "")
		f.consumeBriefly(Group{}, failWith(errPoison))
		backup := f.backup()
		time.Sleep(1000 * time.Hour) // to the Log, this looks like a clock that is ahead
		r := &fixture{t: t, disk: newSizedDisk(1), config: LogConfig{MaxDeadLetterAge: time.Hour}}
		require.NoError(t, restoreLog(t.Context(), r.disk, "log", bytes.NewReader(backup)))
		require.NoError(t, r.reopen())
		defer r.Close()
		time.Sleep(50 * time.Minute)
		require.Len(t, r.deadLetters(), 1)
		time.Sleep(20 * time.Minute)
		require.Empty(t, r.deadLetters())
	})
}

func TestBackupOfAnEmptyLog(t *testing.T) {
	withLog(t, LogConfig{}, func(t *testing.T, f *fixture) { require.Empty(t, restored(t, f.backup()).Topics()) })
}

func TestBackupKeepsTheEndOfATopicThatRetentionHasEmptied(t *testing.T) {
	withLog(t, LogConfig{MaxAge: time.Minute}, func(t *testing.T, f *fixture) {
		f.add(10, "")
		time.Sleep(time.Hour)
		topic := restored(t, f.backup()).Topics()[0]
		require.Equal(t, []Offset{11, 11}, []Offset{topic.First, topic.Next})
	})
}

func TestBackupReadsTheFilesOfEarlierReleases(t *testing.T) {
	for _, dir := range []string{"testdata/release2/log", "testdata/release3/log"} {
		t.Run(dir, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := loadFixture(t, dir, 1, func(*sizedDisk) {})
				defer f.Close()
				require.Equal(t, describeContents(t, f.Log), describeContents(t, restored(t, f.backup()).Log))
			})
		})
	}
}

func TestBackupOutlastsChangesOfWhatItHasNotCopied(t *testing.T) {
	for name, change := range map[string]func(*fixture) error{
		"retention": func(f *fixture) error {
			f.consumeBriefly(Group{}, succeed)
			time.Sleep(30 * time.Second)
			require.Empty(f.t, f.messages(Oldest))
			return nil
		},
		"discarding": func(f *fixture) error {
			_, err := f.DiscardAll(f.t.Context(), "t", "g")
			return err
		},
		"redelivery": func(f *fixture) error {
			_, err := f.RedeliverAll(f.t.Context(), "t", "g")
			f.consumeBriefly(Group{}, succeed)
			return err
		},
		"a move":                    func(f *fixture) error { return f.MoveGroup(f.t.Context(), "t", "g", Offset(100)) },
		"the deletion of the topic": func(f *fixture) error { return f.DeleteTopic(f.t.Context(), "t") },
		"the deletion of the group": func(f *fixture) error { return f.DeleteGroup(f.t.Context(), "t", "g") },
		"another topic of that name": func(f *fixture) error {
			err := f.DeleteTopic(f.t.Context(), "t")
			f.add(30, "another")
			f.consumeBriefly(Group{}, failWith(errPoison))
			return err
		},
		"another group of that name": func(f *fixture) error {
			err := f.DeleteGroup(f.t.Context(), "t", "g")
			f.consumeBriefly(Group{}, failWith(errPoison))
			return err
		},
		"compaction": func(f *fixture) error {
			f.addMany(300, "k")
			f.consumeBriefly(Group{}, succeed)
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			withLog(t, LogConfig{MaxAge: 10 * time.Second}, func(t *testing.T, f *fixture) {
				files := f.countOpenFiles()
				f.add(10, "")
				f.consumeBriefly(Group{}, failWith(errPoison))
				f.add(10, "")
				want := describeContents(t, f.Log)
				backup, err := f.backupDuring(func() { require.NoError(t, change(f)) })
				require.NoError(t, err)
				require.Zero(t, files.open.Load())
				require.Equal(t, want, describeContents(t, restored(t, backup).Log))
			})
		})
	}
}

func TestBackupFailsLoudly(t *testing.T) {
	for name, test := range map[string]struct {
		meanwhile func(*fixture, *countingDisk)
		want      string
	}{
		"the writer stalls": {func(f *fixture, d *countingDisk) {
			f.add(30, "")
			require.Positive(f.t, d.open.Load())
			time.Sleep(maxBackupStall + time.Second)
			require.Zero(f.t, d.open.Load(), "the files are free while the writer still blocks")
		}, "within 1m0s"},
		"the Log needs the space": {func(f *fixture, d *countingDisk) {
			f.add(30, "")
			f.disk.report = func(space disk.Space) (disk.Space, error) {
				if d.open.Load() > 0 {
					space.Free = 1
				}
				return space, nil
			}
			f.add(3, "") // is not refused
			require.Zero(f.t, d.open.Load())
		}, "needs the space"},
		"no descriptor is free": {func(f *fixture, d *countingDisk) {
			d.refuse.Store(true)
			f.add(30, "")
			d.refuse.Store(false)
		}, "too many open files"},
		"the Log closes after a deletion": {func(f *fixture, d *countingDisk) {
			require.NoError(f.t, f.DeleteTopic(f.t.Context(), "t"))
			require.Positive(f.t, d.open.Load())
			require.NoError(f.t, f.Close())
			require.Zero(f.t, d.open.Load(), "the files are free while the writer still blocks")
		}, ErrClosed.Error()},
		"the Log closes": {func(f *fixture, _ *countingDisk) {
			f.add(30, "")
			require.NoError(f.t, f.Close())
		}, ErrClosed.Error()},
		"a message is damaged": {func(f *fixture, _ *countingDisk) {
			f.disk.FlipBit("log/t.messages/0000000000000002.wal", 700, 1)
		}, "0000000000000002.wal at byte 512: the record is damaged"},
		"a file is missing": {func(f *fixture, _ *countingDisk) {
			f.disk.RemoveAll("log/t.messages/0000000000000002.wal")
		}, "0000000000000002.wal"},
	} {
		t.Run(name, func(t *testing.T) {
			withLog(t, LogConfig{MaxBytes: 16 << 10}, func(t *testing.T, f *fixture) {
				files := f.countOpenFiles()
				f.add(10, "")
				backup, err := f.backupDuring(func() { test.meanwhile(f, files) })
				require.ErrorContains(t, err, test.want)
				require.Zero(t, files.open.Load())
				requireRefused(t, backup)
			})
		})
	}
}

func TestBackupLimitsItsOpenFiles(t *testing.T) {
	withLog(t, LogConfig{MaxAge: 10 * time.Second}, func(t *testing.T, f *fixture) {
		files := f.countOpenFiles()
		f.add(3*260, "")
		_, err := f.backupDuring(func() {
			time.Sleep(30 * time.Second)
			require.Zero(t, files.open.Load())
		})
		require.ErrorContains(t, err, "more than 257 files")
	})
}

func TestCancelledBackupFreesItsFilesWhileItsWriterBlocks(t *testing.T) {
	withLog(t, LogConfig{MaxBytes: 16 << 10}, func(t *testing.T, f *fixture) {
		files := f.countOpenFiles()
		f.add(10, "")
		ctx, cancel := context.WithCancel(t.Context())
		require.ErrorIs(t, f.Backup(ctx, &hookedWriter{before: func() {
			f.add(30, "")
			require.Positive(t, files.open.Load())
			cancel()
			synctest.Wait()
			require.Zero(t, files.open.Load())
		}}), context.Canceled)
		require.NoError(t, f.Close())
		require.Equal(t, ErrClosed, f.Backup(t.Context(), io.Discard))
	})
}

func TestBackupRefusesADamagedLogUntilItIsRepaired(t *testing.T) {
	for _, file := range []string{"0000000000000002.wal", "g.journal", "g.dead"} {
		t.Run(file, func(t *testing.T) {
			withLog(t, LogConfig{}, func(t *testing.T, f *fixture) {
				f.add(10, "")
				f.consumeBriefly(Group{}, failWith(errPoison))
				require.NoError(t, f.Close())
				f.disk.RemoveAll("log/t.messages/" + file)
				require.NoError(t, f.disk.MakeDir("log/t.messages/g.journal"))
				require.NoError(t, f.reopen())
				require.ErrorIs(t, f.Backup(t.Context(), io.Discard), ErrCorrupt)
				require.NoError(t, f.Close())
				_, err := inspectLog(t.Context(), f.disk, "log", true)
				require.NoError(t, err)
				require.NoError(t, f.reopen())
				require.Equal(t, describeContents(t, f.Log), describeContents(t, restored(t, f.backup()).Log))
			})
		})
	}
}

func TestBackupSavesALogThatCannotWrite(t *testing.T) {
	withLog(t, LogConfig{}, func(t *testing.T, f *fixture) {
		f.add(10, "")
		f.consumeBriefly(Group{}, failWith(errPoison))
		f.disk.FailSync(1)
		require.Error(t, f.tryAdd(""))
		f.disk.SetFull(true)
		r := restored(t, f.backup())
		require.Len(t, r.messages(Oldest), 10)
		require.Len(t, r.deadLetters(), 10)
	})
}

func TestBackupTakesNoChangeFromTheJournal(t *testing.T) {
	withLog(t, LogConfig{}, func(t *testing.T, f *fixture) {
		f.add(1, "")
		f.consumeBriefly(Group{}, failWith(errPoison))
		g := f.topics["t"].groups["g"]
		require.True(t, g.state.Discard(1))
		f.backup()
		require.NotNil(t, g.state.Changes())
	})
}

// The backup has passed topic "a" and waits for "m", while a handler of "t" appends to "a" and to a new topic.
func TestBackupHasWhatASettledMessageHasAppendedToOtherTopics(t *testing.T) {
	sim.Run(t, sim.Config{Seed: 1}, func(w *sim.World) {
		t := w.T()
		l, err := OpenLog("/queue", LogConfig{Machine: w.Join("a")})
		require.NoError(t, err)
		defer l.Close()
		appendTo := func(topics ...string) {
			for _, topic := range topics {
				_, err := l.Append(context.Background(), topic, "", nil)
				assert.NoError(t, err)
			}
		}
		appendTo("a", "m", "t")
		middle := l.topics["m"]
		middle.mu.Lock()
		var backup bytes.Buffer
		done := make(chan error)
		go func() { done <- l.Backup(context.Background(), &backup) }()
		synctest.Wait()
		worker := startWorker(l, Group{}, func(context.Context, Message) error { appendTo("a", "new"); return nil })
		worker.after(10 * time.Second)
		require.Equal(t, context.Canceled, worker.stop())
		middle.mu.Unlock()
		require.NoError(t, <-done)

		r := &fixture{t: t, disk: newSizedDisk(1)}
		require.NoError(t, restoreLog(context.Background(), r.disk, "log", &backup))
		require.NoError(t, r.reopen())
		defer r.Close()
		require.Zero(t, r.status().Unsettled())
		ends := map[string]Offset{}
		for _, topic := range r.Topics() {
			ends[topic.Name] = topic.Next
		}
		require.Equal(t, map[string]Offset{"a": 3, "m": 2, "new": 2, "t": 2}, ends)
	})
}

// The handler copies each message to the topic "out". After a restore, each acknowledged message must be
// there, or a dead letter, or must run again.
func TestBackupsUnderLoadSkipNothing(t *testing.T) {
	for _, seed := range seedRange(t, *seeds) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { backUpUnderLoad(t, seed) })
		})
	}
}

func backUpUnderLoad(t *testing.T, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 0))
	f := newFixture(t, seed, LogConfig{MaxBytes: 32 << 10, ProgressSyncDelay: time.Duration(seed%2) * 20 * time.Millisecond})
	defer f.Close()
	pause := func(limit int) { time.Sleep(time.Duration(random.IntN(limit)) * time.Millisecond) }
	g := Group{Concurrent: 4, Backoff: retry.Constant(5 * time.Millisecond)}
	g.TenantSeparator, g.MaxPerTenant = drawTenants(random)
	w := startWorker(f.Log, g, func(ctx context.Context, m Message) error {
		time.Sleep(time.Duration(m.Offset%3) * time.Millisecond)
		switch n := (uint64(m.Offset) + seed) % 10; {
		case n == 0:
			return errPoison
		case n == 1 && m.Delivery == 1:
			return errors.New("later")
		}
		_, err := f.Append(ctx, "out", "", fmt.Append(nil, uint64(m.Offset)))
		return err
	})
	defer w.stop()
	synctest.Wait()
	var acknowledged Offset
	work := func() {
		for range random.IntN(60) {
			offset, err := f.Append(t.Context(), "t", strconv.Itoa(random.IntN(8)), make([]byte, random.IntN(1500)))
			if !errors.Is(err, ErrFull) {
				require.NoError(t, err)
				acknowledged = offset
			}
			pause(3)
		}
		switch random.IntN(4) {
		case 0:
			_, err := f.RedeliverAll(t.Context(), "t", "g")
			require.NoError(t, err)
		case 1:
			require.NoError(t, f.MoveGroup(t.Context(), "t", "g", Oldest))
		}
		pause(3)
	}
	for range 4 {
		work()
		before := acknowledged
		backup, err := f.backupDuring(work)
		require.NoError(t, err)

		r := restored(t, backup)
		found := map[string]bool{}
		again := startWorker(r.Log, Group{}, func(_ context.Context, m Message) error {
			found[fmt.Sprint(uint64(m.Offset))] = true
			return nil
		})
		again.after(2 * time.Second)
		require.Equal(t, context.Canceled, again.stop())
		for _, d := range r.deadLetters() {
			found[fmt.Sprint(uint64(d.Offset))] = true
		}
		out, err := collect(r.Read(t.Context(), "out", Oldest))
		require.NoError(t, err)
		for _, m := range out {
			found[string(m.Value)] = true
		}
		for offset := range uint64(before) {
			require.True(t, found[fmt.Sprint(offset+1)], "offset %d is skipped", offset+1)
		}
	}
}
