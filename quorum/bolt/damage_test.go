package bolt

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/parley-go/parley/quorum"
)

var bitStep = flag.Int("bolt.step", 131, "TestNoWrongBitGoesUnnoticed flips every `n`th bit")

const goldenPageSize = 4096

func damagedFiles(t *testing.T, s *Storage) []string {
	paths, err := filepath.Glob(s.path + ".damaged-*")
	require.NoError(t, err)
	return paths
}

// scanDamaged returns the readable records, and the keys that came with an error.
func scanDamaged(t *testing.T, s *Storage) (good []quorum.Entry, damaged []string) {
	for e, err := range s.Scan() {
		if err == nil {
			good = append(good, e)
			continue
		}
		require.ErrorIs(t, err, quorum.ErrCorrupt)
		damaged = append(damaged, e.Key)
	}
	return good, damaged
}

func goldenWith(t *testing.T, release, old, damaged string) []byte {
	return bytes.ReplaceAll(golden(t, release), []byte(old), []byte(damaged))
}

// flipBranchKeys flips a bit of the second key in all branch pages.
func flipBranchKeys(file []byte, mask byte) []byte {
	for at := 0; at < len(file); at += goldenPageSize {
		if page := file[at:][:goldenPageSize]; page[8] == branchPage {
			page[bytes.Index(page, []byte("key-"))] ^= mask
		}
	}
	return file
}

func TestADamagedRecordIsNamedUntilItIsReplaced(t *testing.T) {
	s := reopen(t, open(t, writeFile(t, goldenWith(t, "release3", "value-07", "walue-07"))))
	good, damaged := scanDamaged(t, s)
	require.Len(t, good, 40)
	require.Equal(t, []string{"key-07"}, damaged)
	_, err := s.Get("key-07")
	require.ErrorIs(t, err, quorum.ErrCorrupt)

	require.NoError(t, s.Put("key-07", goldenEntries()[8].Record))
	requireEntries(t, reopen(t, s), goldenEntries())
	require.Empty(t, damagedFiles(t, s))
}

func TestALossIsReportedUntilTheNodeHasSavedIt(t *testing.T) {
	for _, release := range []string{"release2", "release3"} {
		file := goldenWith(t, release, "key-39", "key-3;")
		s := open(t, writeFile(t, file))
		require.NoError(t, s.SaveState([]byte("before the scan")))
		for range 2 {
			s = reopen(t, s)
			good, damaged := scanDamaged(t, s)
			require.Equal(t, goldenEntries()[:40], good)
			require.Equal(t, []string{""}, damaged)
		}
		require.NoError(t, s.SaveState([]byte("recovering")))
		requireEntries(t, reopen(t, s), goldenEntries()[:40])
		require.Len(t, damagedFiles(t, s), 1)
		require.Equal(t, file, readFile(t, damagedFiles(t, s)[0]))
	}
}

func TestADamagedBranchKeyLosesNothing(t *testing.T) {
	path := writeFile(t, flipBranchKeys(golden(t, "release3"), 4))
	require.NoError(t, os.WriteFile(path+".rebuild", []byte("from a rebuild that was killed"), 0o600))
	s := open(t, path)
	requireEntries(t, s, goldenEntries())
	require.Len(t, damagedFiles(t, s), 1)
}

func TestABranchKeyThatIsDamagedAfterOpenHidesNoRecord(t *testing.T) {
	for _, mask := range []byte{1, 4} { // a lower key and a higher one
		s := open(t, writeFile(t, golden(t, "release3")))
		file, err := os.OpenFile(s.path, os.O_WRONLY, 0)
		require.NoError(t, err)
		_, err = file.Write(flipBranchKeys(readFile(t, s.path), mask))
		require.NoError(t, err)
		require.NoError(t, file.Close())
		for _, e := range goldenEntries() {
			if r, err := s.Get(e.Key); err == nil {
				require.Equal(t, e.Record, r)
			}
		}
		require.ErrorContains(t, s.Delete("key-01"), "open the file again")
		requireEntries(t, reopen(t, s), goldenEntries())
	}
}

func TestADamagedMetaPageIsALoss(t *testing.T) {
	s := open(t, writeFile(t, golden(t, "release3")))
	require.NoError(t, s.Put("last", record("acknowledged")))
	file := readFile(t, s.path)
	file[s.lastCommit()%metaPages*goldenPageSize+40] ^= 1
	good, damaged := scanDamaged(t, open(t, writeFile(t, file)))
	require.Equal(t, goldenEntries(), good)
	require.Equal(t, []string{""}, damaged)
}

func TestATruncatedFileIsRefusedAndNotLocked(t *testing.T) {
	file, path := golden(t, "release3"), writeFile(t, nil)
	for size := goldenPageSize / 2; size < len(file); size += goldenPageSize / 2 {
		require.NoError(t, os.WriteFile(path, file[:size], 0o600))
		_, err := Open(path, Config{})
		require.ErrorIs(t, err, quorum.ErrCorrupt)
		require.ErrorContains(t, err, "cut short")
	}
	require.NoError(t, os.WriteFile(path, file, 0o600))
	requireEntries(t, open(t, path), goldenEntries())
}

// The bits are those at the beginning of each page, where its structure is.
func TestNoWrongBitGoesUnnoticed(t *testing.T) {
	const bitsPerPage = 160 * 8
	for _, release := range []string{"release2", "release3"} {
		whole := golden(t, release)
		for i := 0; i < len(whole)/goldenPageSize*bitsPerPage; i += *bitStep {
			at := i/bitsPerPage*goldenPageSize + i%bitsPerPage/8
			t.Run(fmt.Sprintf("%s/%d.%d", release, at, i%8), func(t *testing.T) {
				file := bytes.Clone(whole)
				file[at] ^= 1 << (i % 8)
				requireWholeOrReported(t, file)
			})
		}
	}
}

// Without a summary, only the free list shows that the other leaves are missing.
func TestABucketThatPointsToOneOfItsLeavesIsALoss(t *testing.T) {
	file := golden(t, "release2")
	file[16439] ^= 4
	_, damaged := scanDamaged(t, open(t, writeFile(t, file)))
	require.Equal(t, []string{""}, damaged)
}

func requireWholeOrReported(t *testing.T, file []byte) {
	path := writeFile(t, file)
	s, err := Open(path, Config{})
	if err != nil {
		require.ErrorIs(t, err, quorum.ErrCorrupt)
		require.Equal(t, file, readFile(t, path))
		return
	}
	defer s.Close()
	want := map[string]string{}
	for _, e := range goldenEntries() {
		want[e.Key] = string(e.Record.Value)
	}
	good, damaged := scanDamaged(t, s)
	for _, e := range good {
		r, err := s.Get(e.Key)
		require.NoError(t, err)
		require.Equal(t, want[e.Key], string(r.Value))
		delete(want, e.Key)
	}
	if len(damaged) > 0 && damaged[0] == "" {
		return
	}
	for key := range want {
		require.Contains(t, damaged, key)
	}
	if state, err := s.LoadState(); err == nil {
		require.Equal(t, "saved", string(state))
	}
}

// The tree grows and shrinks, so that pages split, merge and become empty.
func TestAnUndamagedFileIsNeverRebuilt(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	s := open(t, newPath(t))
	for round := range 60 {
		var b batch
		from, count := random.IntN(600), random.IntN(300)
		if round%20 == 19 {
			from, count = 0, 900
		}
		for i := from; i < from+count; i += 1 + random.IntN(2)*(round%3%2) {
			w := write{bucket: recordsBucket, key: fmt.Sprintf("%03d", i) + strings.Repeat("k", i%7*100)}
			if round%2 == 0 {
				w.value = appendChecksum(w.key, make([]byte, random.IntN(1<<random.IntN(14))))
			}
			b.writes = append(b.writes, w)
		}
		require.NoError(t, s.update(b.apply))
		if round%5 == 0 {
			require.NoError(t, s.Close())
			updateLikeRelease2(t, s.path, func(tx *bbolt.Tx) error { return b.apply(tx, new(summary)) })
		}
		s = reopen(t, s)
		require.Empty(t, damagedFiles(t, s), "round %d", round)
	}
}

func FuzzCheckFile(f *testing.F) {
	f.Add(uint16(0), []byte{})
	f.Add(uint16(3*goldenPageSize+8), []byte{1, 0, 255})
	files := [][]byte{golden(f, "release2"), golden(f, "release3")}
	f.Fuzz(func(t *testing.T, at uint16, damage []byte) {
		for _, file := range files {
			file = bytes.Clone(file)
			copy(file[int(at)%len(file):], damage)
			keys := 0
			c, err := checkFile(io.NewSectionReader(bytes.NewReader(file), 0, int64(len(file))), goldenPageSize, func(string, element) { keys++ })
			if err == nil && c.complete && c.found.Commit > 0 && bytes.Contains(file, []byte(summaryKey)) {
				require.Equal(t, len(goldenEntries())+1, keys)
			}
		}
	})
}

func TestAFailedRebuildLeavesTheFile(t *testing.T) {
	file := flipBranchKeys(golden(t, "release3"), 4)
	path := writeFile(t, file)
	require.NoError(t, os.MkdirAll(filepath.Join(path+".rebuild", "in the way"), 0o700))
	_, err := Open(path, Config{})
	require.ErrorContains(t, err, "cannot be rebuilt")
	require.Equal(t, file, readFile(t, path))
	require.NoError(t, os.RemoveAll(path+".rebuild"))
	requireEntries(t, open(t, path), goldenEntries())
}
