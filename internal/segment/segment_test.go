package segment_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/internal/segment"
	"github.com/parley-go/parley/internal/testkit/faultdisk"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	dir  = "d"
	kind = "testtest"
)

func newWriter(d *faultdisk.Disk) *segment.Writer {
	return segment.NewWriter(segment.WriterConfig{FS: d, Dir: dir, Kind: kind, SegmentSize: 4096}, nil)
}

func write(t *testing.T, w *segment.Writer, payload string) {
	require.NoError(t, w.Append(append(make([]byte, segment.PayloadOffset), payload...)))
	require.NoError(t, w.Sync())
}

// scan returns a scanner at the end of a segment, and the payloads of its records.
func scan(t *testing.T, d *faultdisk.Disk, number uint64) (s *segment.Scanner, payloads []string) {
	data, err := d.ReadFile(dir + "/" + segment.Name(number))
	require.NoError(t, err)
	h, crc, wrong := segment.DecodeHeader(data, kind, number)
	require.Empty(t, wrong)
	require.Equal(t, fmt.Sprint("info ", number), string(h.Info[:6]))
	s = segment.NewScanner(data, h, crc)
	for p, ok := s.Next(); ok; p, ok = s.Next() {
		payloads = append(payloads, string(p))
	}
	return s, payloads
}

func TestWriteResumeAndBegin(t *testing.T) {
	d := faultdisk.New(1)
	w := newWriter(d)
	require.NoError(t, w.Begin([]byte("info 1"), 0))
	write(t, w, "one")
	write(t, w, "two")
	d.Kill()

	s, payloads := scan(t, d, 1)
	require.Equal(t, []string{"one", "two"}, payloads)
	w = newWriter(d)
	require.NoError(t, w.Resume(1, 4096, s))
	write(t, w, "three")
	require.NoError(t, w.Begin([]byte("info 2"), 10_000))
	require.GreaterOrEqual(t, w.Size(), int64(10_000))
	write(t, w, "four")
	require.NoError(t, w.Close())

	s, payloads = scan(t, d, 1)
	require.Equal(t, []string{"one", "two", "three"}, payloads)
	data, err := d.ReadFile(dir + "/" + segment.Name(2))
	require.NoError(t, err)
	next, _, _ := segment.DecodeHeader(data, kind, 2)
	lost, follows := s.CheckNext(next)
	require.Empty(t, lost)
	require.True(t, follows)
	_, payloads = scan(t, d, 2)
	require.Equal(t, []string{"four"}, payloads)
}

// If the disk is full, the last segment can still be used, and Begin can be called again.
func TestBeginOnAFullDisk(t *testing.T) {
	d := faultdisk.New(1)
	w := newWriter(d)
	require.NoError(t, w.Begin([]byte("info 1"), 0))
	d.SetCapacity(5000)
	err := w.Begin([]byte("info 2"), 0)
	require.ErrorIs(t, err, segment.ErrNotBegun)
	require.ErrorIs(t, err, faultdisk.ErrFull)
	write(t, w, "one")
	d.SetCapacity(0)
	require.NoError(t, w.Begin([]byte("info 2"), 0))
	require.EqualValues(t, 2, w.Number())
}

func TestFindFiles(t *testing.T) {
	name, spare := segment.Name, segment.SpareName
	f := segment.FindFiles([]string{"LOCK", name(9), name(1), name(8), spare(2), spare(10), "x.wal"})
	require.Equal(t, segment.Files{
		Segments:  []uint64{8, 9},
		Spares:    []string{spare(2)},
		Removable: []string{name(1), spare(10)},
	}, f)
}

func TestSegmentThatRecordsFillGetsASeal(t *testing.T) {
	d := faultdisk.New(1)
	w := newWriter(d)
	require.NoError(t, w.Begin([]byte("info 1"), 0))
	write(t, w, string(make([]byte, w.Size()-w.End()-segment.RecordHeaderSize)))
	d.SetCapacity(d.Used())
	require.ErrorIs(t, w.Begin([]byte("info 2"), 0), segment.ErrNotBegun)
	d.SetCapacity(0)
	require.NoError(t, w.Begin([]byte("info 2"), 0))
	d.Crash()
	first, payloads := scan(t, d, 1)
	require.Len(t, payloads, 1)
	require.True(t, first.Sealed())
	second, _ := scan(t, d, 2)
	require.False(t, second.Sealed())
}

// Wherever Begin is interrupted, no seal is without its next segment, and SealFrom adds a missing one.
func TestFaultAtEveryStepOfBegin(t *testing.T) {
	for seed := range uint64(20) {
		for step, finished := 1, false; !finished; step++ {
			d := faultdisk.New(seed)
			w := newWriter(d)
			require.NoError(t, w.Begin([]byte("info 1"), 0))
			write(t, w, "one")
			if seed%2 == 0 {
				d.CrashIn(step)
				finished = w.Begin([]byte("info 2"), 0) == nil
				d.Crash()
			} else {
				d.FailSync(step)
				finished = w.Begin([]byte("info 2"), 0) == nil
				d.FailSync(0)
				d.Kill()
			}
			begun := slices.Contains(d.Files(), filepath.Join(dir, segment.Name(2)))
			if begun {
				last, _ := scan(t, d, 2)
				w = newWriter(d)
				require.NoError(t, errors.Join(d.SyncDir(dir), w.Resume(2, 4096, last), w.SealFrom(1)))
				d.Crash()
			}
			first, payloads := scan(t, d, 1)
			require.Equal(t, []string{"one"}, payloads)
			require.Equal(t, begun, first.Sealed(), "seed %d, step %d", seed, step)
		}
	}
}
