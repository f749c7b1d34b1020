package pebble

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
)

func lastFile(t *testing.T, dir, pattern string) (path string, size int) {
	paths := glob(t, dir, pattern)
	info, err := os.Stat(paths[len(paths)-1])
	require.NoError(t, err)
	return paths[len(paths)-1], int(info.Size())
}

func requireCorrupt(t *testing.T, dir string) {
	t.Helper()
	for range 2 { // a failed Open does not hide the damage
		s, err := Open(dir, Config{})
		if err == nil {
			_ = s.Close()
		}
		require.ErrorIs(t, err, quorum.ErrCorrupt)
	}
}

func TestDamageInTheLastBlockOfTheLogIsNotTakenForACrash(t *testing.T) {
	dir := newDirectory(t)
	log, size := lastFile(t, dir, "*.log")
	flipBit(t, log, size-100)
	requireCorrupt(t, dir)
}

func TestOpenNoticesThatOnlyTheNewestLogIsMissing(t *testing.T) {
	dir := newDirectory(t)
	log, _ := lastFile(t, dir, "*.log")
	require.NoError(t, os.Remove(log))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "000002.log"), nil, 0o600)) // as one that waits for its reuse
	requireCorrupt(t, dir)
}

func TestDamageInTheListOfTablesDeletesNoTable(t *testing.T) {
	dir := newDirectory(t)
	tables, logs := glob(t, dir, "*.sst"), glob(t, dir, "*.log")
	for _, flushed := range logs[:len(logs)-1] { // Pebble reuses them sooner or later
		require.NoError(t, os.Remove(flushed))
	}
	manifest, size := lastFile(t, dir, "MANIFEST-*")
	flipBit(t, manifest, size-3)
	requireCorrupt(t, dir)
	require.Equal(t, tables, glob(t, dir, "*.sst"))
}

func TestACrashMayCutAnAdditionToTheListOfTablesShort(t *testing.T) {
	dir := newDirectory(t)
	manifest, _ := lastFile(t, dir, "MANIFEST-*")
	data, err := os.ReadFile(manifest)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(manifest, append(data, data[:12]...), 0o600))
	s := mustOpen(t, dir)
	requireValue(t, s, "table", "v")
	require.False(t, s.incomplete.Load())
}
