package wal

import (
	"fmt"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/disk"
	"github.com/parley-go/parley/raft"
)

// BenchmarkSave saves batches on the disk, and with a file system that does nothing.
func BenchmarkSave(b *testing.B) {
	for _, size := range []int{16, 1024} {
		for _, n := range []int{1, 64, 1024} {
			b.Run(fmt.Sprintf("disk/%dx%dB", n, size), func(b *testing.B) { benchmarkSave(b, disk.OS{}, n, size) })
			b.Run(fmt.Sprintf("nothing/%dx%dB", n, size), func(b *testing.B) { benchmarkSave(b, nullFS{}, n, size) })
		}
	}
}

func benchmarkSave(b *testing.B, fs disk.FS, n, size int) {
	l, err := open(fs, b.TempDir(), Config{SegmentSize: 64 << 20})
	require.NoError(b, err)
	defer l.Close()
	batch := make([]raft.Entry, n)
	next := uint64(1)
	w, err := l.CreateSnapshot(raft.SnapshotInfo{Index: 1 << 60}) // so that Compact may remove everything
	require.NoError(b, err)
	require.NoError(b, w.Commit())
	for i := range batch {
		batch[i] = raft.Entry{Term: 1, Data: make([]byte, size)}
	}
	b.SetBytes(int64(n * size))
	b.ReportAllocs()
	for b.Loop() {
		for i := range batch {
			batch[i].Index = next
			next++
		}
		if err := l.Save(raft.Batch{Hard: raft.HardState{Term: 1, Vote: "a", Commit: next - 1}, Entries: batch}); err != nil {
			b.Fatal(err)
		}
		if len(l.segments) > 2 {
			require.NoError(b, l.Compact(next-1))
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*n), "ns/entry")
}

// BenchmarkOpen reads a log of 64 MiB.
func BenchmarkOpen(b *testing.B) {
	dir := b.TempDir()
	l, err := Open(dir, Config{})
	require.NoError(b, err)
	batch := make([]raft.Entry, 64)
	for next := uint64(1); len(l.segments) < 5; {
		for i := range batch {
			batch[i] = raft.Entry{Index: next, Term: 1, Data: make([]byte, 256)}
			next++
		}
		require.NoError(b, l.Save(raft.Batch{Hard: raft.HardState{Term: 1}, Entries: batch}))
	}
	b.SetBytes(int64(len(l.segments)) * defaultSegmentSize)
	require.NoError(b, l.Close())
	for b.Loop() {
		l, err := Open(dir, Config{})
		require.NoError(b, err)
		_, err = l.Load()
		require.NoError(b, err)
		require.NoError(b, l.Close())
	}
}

// A nullFS accepts everything and does nothing.
type nullFS struct{}

func (nullFS) MakeDir(string) error                 { return nil }
func (nullFS) List(string) ([]string, error)        { return nil, nil }
func (nullFS) Stat(string) (disk.Info, error)       { return disk.Info{}, nil }
func (nullFS) Open(string) (disk.File, error)       { return empty{}, nil }
func (nullFS) OpenWrite(string) (disk.File, error)  { return empty{}, nil }
func (nullFS) Create(string) (disk.File, error)     { return empty{}, nil }
func (nullFS) Rename(string, string) error          { return nil }
func (nullFS) Remove(string) error                  { return nil }
func (nullFS) SyncDir(string) error                 { return nil }
func (nullFS) Lock(string) (c io.Closer, err error) { return empty{}, nil }

type empty struct{}

func (empty) ReadAt([]byte, int64) (int, error)      { return 0, io.EOF }
func (empty) WriteAt(p []byte, _ int64) (int, error) { return len(p), nil }
func (empty) Close() error                           { return nil }
func (empty) Size() (int64, error)                   { return 64 << 20, nil }
func (empty) Allocate(int64) error                   { return nil }
func (empty) Truncate(int64) error                   { return nil }
func (empty) Unlinked() bool                         { return false }
func (empty) Sync() error                            { return nil }
