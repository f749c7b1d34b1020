package bolt

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/parley-go/parley/quorum"
)

// goldenEntries are the records of the files in testdata. They need a branch page.
func goldenEntries() []quorum.Entry {
	entries := []quorum.Entry{{Key: "deleted\x00\xff", Record: quorum.Record{Version: quorum.Version{Time: 2, Node: "b"}, Deleted: true}}}
	for i := range 40 {
		entries = append(entries, quorum.Entry{Key: fmt.Sprintf("key-%02d", i), Record: record(fmt.Sprintf("value-%02d%150s", i, ""))})
	}
	return entries
}

func writeGoldenEntries(t *testing.T) *Storage {
	s := open(t, newPath(t))
	for _, e := range goldenEntries() {
		require.NoError(t, s.Put(e.Key, e.Record))
	}
	require.NoError(t, s.SaveState([]byte("saved")))
	return s
}

func readFile(t testing.TB, path string) []byte {
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	return data
}

func writeFile(t *testing.T, data []byte) (path string) {
	path = filepath.Join(t.TempDir(), "quorum.db")
	require.NoError(t, os.WriteFile(path, data, 0o600))
	return path
}

func golden(t testing.TB, release string) []byte {
	return readFile(t, filepath.Join("testdata", release, "quorum.db"))
}

// updateLikeRelease2 changes a file with the defaults of bbolt, and without a new summary.
func updateLikeRelease2(t *testing.T, path string, f func(*bbolt.Tx) error) {
	db, err := bbolt.Open(path, 0o600, nil)
	require.NoError(t, err)
	require.NoError(t, db.Update(f))
	require.NoError(t, db.Close())
}

func TestFilesOfAllReleasesOpenWhole(t *testing.T) {
	for _, release := range []string{"release2", "release3"} {
		s := reopen(t, open(t, writeFile(t, golden(t, release))))
		requireEntries(t, s, goldenEntries())
		state, err := s.LoadState()
		require.NoError(t, err)
		require.Equal(t, "saved", string(state))
		require.Empty(t, damagedFiles(t, s))
	}
}

func TestTheValuesOfTheGoldenFileAreWritten(t *testing.T) {
	values := func(file []byte) (lines []string) {
		updateLikeRelease2(t, writeFile(t, file), func(tx *bbolt.Tx) error {
			return tx.ForEach(func(name []byte, b *bbolt.Bucket) error {
				return b.ForEach(func(key, value []byte) error {
					lines = append(lines, fmt.Sprintf("%s %q %x", name, key, value))
					return nil
				})
			})
		})
		return lines
	}
	require.Equal(t, values(golden(t, "release3")), values(backUp(t, writeGoldenEntries(t))))
}

func TestChangesDuringARollbackAreNotDamage(t *testing.T) {
	path, entries := writeFile(t, golden(t, "release3")), goldenEntries()
	updateLikeRelease2(t, path, func(tx *bbolt.Tx) error { return tx.Bucket([]byte("records")).Delete([]byte(entries[0].Key)) })
	requireEntries(t, reopen(t, open(t, path)), entries[1:])
}

func TestANewerFileIsRefusedAndUnchanged(t *testing.T) {
	path := writeFile(t, golden(t, "release3"))
	updateLikeRelease2(t, path, func(tx *bbolt.Tx) error {
		require.NoError(t, tx.DeleteBucket([]byte("records")))
		return tx.Bucket([]byte("state")).Put([]byte("summary"), appendChecksum("summary", []byte{3}))
	})
	before := readFile(t, path)
	_, err := Open(path, Config{})
	require.ErrorIs(t, err, quorum.ErrNewerFormat)
	require.NotErrorIs(t, err, quorum.ErrCorrupt)
	require.Equal(t, before, readFile(t, path))
}
