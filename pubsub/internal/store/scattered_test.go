package store

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/disk"
	"github.com/parley-go/parley/internal/testkit/faultdisk"
)

// A countingDisk counts the bytes that are read, and the files that Open has left open.
type countingDisk struct {
	*faultdisk.Disk
	bytes, open int
}

type countingFile struct {
	disk.File
	disk *countingDisk
}

func (d *countingDisk) Open(name string) (disk.File, error) {
	f, err := d.Disk.Open(name)
	if err != nil {
		return nil, err
	}
	d.open++
	return countingFile{f, d}, nil
}

func (f countingFile) ReadAt(b []byte, at int64) (int, error) {
	f.disk.bytes += len(b)
	return f.File.ReadAt(b, at)
}

func (f countingFile) Close() error {
	f.disk.open--
	return f.File.Close()
}

func TestScatteredReadsCostOneRecordEach(t *testing.T) {
	const entries, size = 8000, 1900 // twice what a Cursor keeps
	dataOf := func(offset uint64) []byte { return fmt.Appendf(nil, "%-*d", size+int(offset%50), offset) }
	d := &countingDisk{Disk: faultdisk.New(1)}
	config := Config{FS: d, Dir: "d", SegmentSize: 4 << 20, Now: func() int64 { return 1 }}
	for first := uint64(1); first <= entries; first += entries / 2 { // each opening leaves records without entries
		s, err := OpenOrCreate(config)
		require.NoError(t, err)
		var last Write
		for offset := first; offset < first+entries/2; offset++ {
			last = s.Add(t.Context(), dataOf(offset))
		}
		_, err = last.Wait(t.Context())
		require.NoError(t, err)
		require.NoError(t, s.Close())
	}
	s, err := Open(config)
	require.NoError(t, err)
	defer s.Close()

	c, random := Cursor{Store: s}, rand.New(rand.NewPCG(1, 2))
	readAll := func(order []int) {
		open := d.open
		d.bytes = 0
		c.BeginScattered()
		for _, i := range order {
			if e, err := c.Get(uint64(i + 1)); err != nil || string(e.Data) != string(dataOf(uint64(i+1))) {
				t.Fatalf("offset %d has %.10q: %v", i+1, e.Data, err)
			}
		}
		c.EndScattered()
		require.Equal(t, open, d.open)
	}
	readAll(random.Perm(entries))
	readAll(random.Perm(entries))
	require.Less(t, d.bytes, 2*entries*size, "whole blocks would be about seven times the data")

	var turns []int // of 800 tenants with bursts of 10
	for i := range entries {
		turns = append(turns, i%800*10+i/800)
	}
	readAll(turns)
	require.Less(t, d.bytes, 3*entries*size)

	for first, l := range c.scattered.layouts {
		if c.cached(first) == nil && (l.piece == nil || l.piece.start > 0) {
			f := s.fileOf(first)
			d.FlipBit(s.path(f.number), f.index.blocks[f.index.blockAfter(first)-1].position+100, 0)
			c.BeginScattered()
			_, err := c.Get(first)
			c.EndScattered()
			require.ErrorIs(t, err, ErrCorrupt)
			return
		}
	}
	t.Fatal("no block has been evicted")
}
