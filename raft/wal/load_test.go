package wal

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/segment"
	"github.com/parley-go/parley/internal/testkit/faultdisk"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/internal/startup"
)

func loadForStart(t *testing.T, storage raft.Storage) raft.State {
	t.Helper()
	s, err := startup.Load(storage)
	require.NoError(t, err)
	return s
}

// Batches replace entries on both sides of the snapshot, which may also be beyond the log.
func TestStartHoldsOnlyTheEntriesFromTheSnapshotOn(t *testing.T) {
	seeds(t, 50, func(t *testing.T, _ uint64, r *rand.Rand) {
		d := faultdisk.New(1)
		l := mustOpen(t, d)
		var want []raft.Entry
		for term := range uint64(12) {
			kept := max(0, len(want)-r.IntN(4))
			batch := entries(uint64(kept+1), term+1, slices.Repeat([]string{strings.Repeat("x", 300)}, 1+r.IntN(5))...)
			require.NoError(t, l.Save(raft.Batch{Hard: raft.HardState{Term: term + 1}, Entries: batch}))
			want = append(want[:kept], batch...)
		}
		index := 1 + r.IntN(len(want)+1)
		snapshot(t, l, uint64(index), "state")

		l = reopen(t, d, l)
		require.Len(t, l.loaded.Entries, len(want[index-1:]))
		require.True(t, slices.EqualFunc(want[index-1:], loadForStart(t, l).Entries, sameEntry))
		require.EqualValues(t, 1, l.Report().First)
		require.EqualValues(t, len(want), l.Report().Last)

		l = reopen(t, d, l)
		require.Equal(t, want, loadForStart(t, struct{ *Log }{l}).Entries, "a wrapper may have its own Load")

		l = reopen(t, d, l)
		require.NoError(t, l.Compact(uint64(index)))
		require.Equal(t, want, mustLoad(t, l).Entries)
	})
}

func TestStartFallsBackToTheOlderSnapshot(t *testing.T) {
	d, l := writeLog(t)
	l = reopen(t, d, l)
	all := mustLoad(t, l)
	require.NoError(t, l.Close())
	d.FlipBit(inDir(snapshotFile{index: all.Snapshot.Index, term: 1}.name()), 300, 0)
	s := loadForStart(t, mustOpen(t, d))
	require.EqualValues(t, 2, s.Snapshot.Index)
	require.Equal(t, all.Entries[1:], s.Entries)
}

func TestLoadFindsDamageSinceOpen(t *testing.T) {
	d, l := writeLog(t)
	l = reopen(t, d, l)
	d.FlipBit(inDir(segment.Name(1)), 1000, 0)
	for range 2 {
		_, err := l.Load()
		require.ErrorAs(t, err, new(*CorruptError))
	}
}
