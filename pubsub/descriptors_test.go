package pubsub

import (
	"context"
	"io/fs"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/disk"
)

// An unreadableDisk opens no file for reading while it has an errno.
type unreadableDisk struct {
	disk.Tree
	errno atomic.Uintptr
}

func (d *unreadableDisk) fail(errno syscall.Errno) { d.errno.Store(uintptr(errno)) }

func (d *unreadableDisk) heal() { d.errno.Store(0) }

func (d *unreadableDisk) Open(name string) (disk.File, error) {
	if errno := d.errno.Load(); errno != 0 {
		return nil, &fs.PathError{Op: "open", Path: name, Err: syscall.Errno(errno)}
	}
	return d.Tree.Open(name)
}

// withUnreadableDisk is like withLog. The group exists.
func withUnreadableDisk(t *testing.T, test func(*testing.T, *fixture, *unreadableDisk)) {
	withLog(t, LogConfig{SegmentSize: 64 << 10}, func(t *testing.T, f *fixture) {
		require.NoError(t, f.Close())
		d := &unreadableDisk{Tree: f.disk}
		require.NoError(t, f.reopenOn(d))
		f.consumeBriefly(Group{}, succeed)
		test(t, f, d)
	})
}

func TestConsumeWaitsAMinuteOnlyForFileDescriptors(t *testing.T) {
	for _, test := range []struct {
		name  string
		errno syscall.Errno
		wait  time.Duration
	}{
		{"limit of the process", syscall.EMFILE, time.Minute},
		{"limit of the system", syscall.ENFILE, time.Minute},
		{"other error", syscall.EIO, 0},
	} {
		t.Run(test.name, func(t *testing.T) {
			withUnreadableDisk(t, func(t *testing.T, f *fixture, d *unreadableDisk) {
				f.add(1, "")
				d.fail(test.errno)
				for range 2 { // an old shortage does not count
					start := time.Now()
					_, err := collect(f.Follow(t.Context(), "t", Oldest))
					require.ErrorIs(t, err, test.errno)
					require.ErrorIs(t, f.Consume(t.Context(), "t", Group{Name: "g"}, succeed), test.errno)
					require.Equal(t, test.wait, time.Since(start))
					time.Sleep(time.Hour)
				}
			})
		})
	}
}

func TestShortagesOfDescriptorsCostNoDelivery(t *testing.T) {
	withUnreadableDisk(t, func(t *testing.T, f *fixture, d *unreadableDisk) {
		f.add(1, "")
		w := startWorker(f.Log, Group{Concurrent: 3, MaxDeliveries: 1}, hang)
		defer w.stop()
		require.Equal(t, []string{"1/1"}, w.after(time.Second))
		for _, next := range []string{"2/1", "3/1"} {
			d.fail(syscall.EMFILE)
			f.add(1, "")
			require.Empty(t, w.after(50*time.Second))
			require.Contains(t, f.status().LastError, syscall.EMFILE.Error())
			d.heal()
			require.Equal(t, []string{next}, w.after(2*shortagePause))
			require.Empty(t, f.status().LastError)
		}
		require.Equal(t, 3, f.status().Leased)
		require.Equal(t, context.Canceled, w.stop())
	})
}

func TestRedeliveredLetterWaitsForADescriptor(t *testing.T) {
	withUnreadableDisk(t, func(t *testing.T, f *fixture, d *unreadableDisk) {
		f.add(1, "")
		f.consumeBriefly(Group{}, failWith(errPoison))
		require.NoError(t, f.deadLetters()[0].Redeliver(t.Context()))
		d.fail(syscall.EMFILE)
		w := startWorker(f.Log, Group{}, succeed)
		defer w.stop()
		require.Empty(t, w.after(time.Second))
		d.heal()
		require.Equal(t, []string{"1/1"}, w.after(time.Second))
	})
}

func TestExhaustedMessageWaitsForADescriptor(t *testing.T) {
	withUnreadableDisk(t, func(t *testing.T, f *fixture, d *unreadableDisk) {
		f.add(1, "")
		w := startWorker(f.Log, Group{MaxDeliveries: 1}, hang)
		w.after(time.Second)
		require.NoError(t, f.Close())
		require.Error(t, w.stop())
		require.NoError(t, f.reopenOn(d))
		d.fail(syscall.EMFILE)
		w = startWorker(f.Log, Group{}, succeed)
		defer w.stop()
		require.Empty(t, w.after(time.Second))
		require.Zero(t, f.status().DeadLetters)
		d.heal()
		f.add(1, "")
		require.Equal(t, []string{"2/1"}, w.after(time.Second))
		require.Equal(t, 1, f.status().DeadLetters)
	})
}
