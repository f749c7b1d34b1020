package bolt

import (
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"
)

var systemPageSize = os.Getpagesize()

// markUnwritten returns a function that reports whether the file has been written since.
func markUnwritten(t *testing.T, path string) (isWritten func() bool) {
	past := time.Now().Add(-time.Hour).Truncate(time.Second)
	require.NoError(t, os.Chtimes(path, past, past))
	return func() bool {
		info, err := os.Stat(path)
		require.NoError(t, err)
		return !info.ModTime().Equal(past)
	}
}

var childPages = flag.Int("bolt.childpages", 0, "how many `pages` the child process of openBelow may write")

// openBelow runs an Open that cannot write beyond some pages, and so ends before its first commit. It
// returns the file after that, and whether Open has written to it. The limit needs a process of its own.
func openBelow(t *testing.T, file []byte, pages int) (after []byte, written bool) {
	path := writeFile(t, file)
	isWritten := markUnwritten(t, path)
	child := exec.CommandContext(t.Context(), os.Args[0],
		"-test.run=^TestInterruptedOpenDamagesNothing$", "-bolt.child="+path, fmt.Sprint("-bolt.childpages=", pages))
	output, err := child.CombinedOutput()
	require.NoError(t, err, "%s", output)
	return readFile(t, path), isWritten()
}

// runLimitedOpen is the child process of openBelow.
func runLimitedOpen(t *testing.T) {
	var usual syscall.Rlimit
	require.NoError(t, syscall.Getrlimit(syscall.RLIMIT_FSIZE, &usual))
	limited := syscall.Rlimit{Cur: uint64(*childPages * systemPageSize), Max: usual.Max}
	require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &limited))
	_, err := Open(*childPath, Config{})
	require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &usual))
	require.ErrorContains(t, err, syscall.EFBIG.Error())
}

func metaPage(file []byte, id int) []byte { return file[id*systemPageSize:][:systemPageSize] }

func commitIn(file []byte, id int) uint64 { return uint64At(metaPage(file, id), pageHeaderSize+48) }

// After a failed sync, Linux keeps the new meta page in its cache, but marks it as clean. A later sync
// skips it unless it is written again. The test builds the disk that a power cut leaves between the two
// syncs of the first commit of the next Open. bbolt chooses free pages at random, hence the repetitions.
func TestFailedSyncAndAPowerCutDuringOpenDamageNothing(t *testing.T) {
	const keys = 2000
	value := record(strings.Repeat("v", 100))
	first := open(t, newPath(t))
	fill(t, first, keys, value)
	require.NoError(t, first.Close())
	base := readFile(t, first.path)

	for commits := range 6 { // so that either meta page is the newest
		t.Run(fmt.Sprint(commits, " commits"), func(t *testing.T) {
			s := open(t, writeFile(t, base))
			for range commits {
				require.NoError(t, s.SaveState([]byte("state")))
			}
			onDisk := readFile(t, s.path)[:metaPages*systemPageSize]
			require.NoError(t, s.Put(numberedKey(keys/2)+"+", record("the sync of this meta page fails")))
			require.NoError(t, s.Close())

			cached := readFile(t, s.path)
			synced, _ := openBelow(t, cached, metaPages)
			for id := range metaPages {
				if !slices.Equal(metaPage(cached, id), metaPage(synced, id)) {
					copy(metaPage(onDisk, id), metaPage(synced, id))
				}
			}
			require.NoError(t, open(t, s.path).Close())
			image := readFile(t, s.path)
			copy(image, onDisk)

			s = open(t, writeFile(t, image))
			require.Empty(t, damagedFiles(t, s))
			for i := range keys {
				r, err := s.Get(numberedKey(i))
				require.NoError(t, err)
				require.Equal(t, value.Value, r.Value)
			}
		})
	}
}

func TestRefusedOpenWritesNothing(t *testing.T) {
	s := open(t, newPath(t))
	isWritten := markUnwritten(t, s.path)
	_, err := Open(s.path, Config{LockTimeout: time.Millisecond})
	require.ErrorIs(t, err, ErrLocked)
	require.False(t, isWritten())
}

// fileWithPuts returns a file and its backup after some commits.
func fileWithPuts(t *testing.T, puts int) (file, backup []byte) {
	s := open(t, newPath(t))
	for i := range puts {
		require.NoError(t, s.Put(numberedKey(i), record("acknowledged")))
	}
	backup = backUp(t, s)
	require.NoError(t, s.Close())
	return readFile(t, s.path), backup
}

// bbolt never writes to the page of its newest commit. So it loses nothing on a disk that damages the
// sector which it is writing when the power fails.
func TestOpenLeavesTheNewestMetaPageAlone(t *testing.T) {
	file, _ := fileWithPuts(t, 2)
	require.Greater(t, commitIn(file, 0), commitIn(file, 1))
	_, written := openBelow(t, file, 1)
	require.False(t, written)
}

// A syncWatcher is a logger of bbolt that reports the start of each call of DB.Sync.
type syncWatcher struct {
	bbolt.Logger
	onSync func()
}

func (w syncWatcher) Debugf(format string, _ ...any) {
	if strings.HasPrefix(format, "Syncing") && !strings.Contains(format, "successfully") {
		w.onSync()
	}
}

// After a kill, the older meta page may be the only one on the disk.
func TestOpenSyncsBeforeItOverwritesAMetaPage(t *testing.T) {
	file, _ := fileWithPuts(t, 2)
	s := &Storage{path: writeFile(t, file)}
	var atSyncs [][]byte
	options := writeOptions()
	options.Logger = syncWatcher{
		Logger: &bbolt.DefaultLogger{Logger: log.New(io.Discard, "", 0)},
		onSync: func() { atSyncs = append(atSyncs, readFile(t, s.path)) },
	}
	require.NoError(t, s.open(Config{LockTimeout: DefaultLockTimeout}, options))
	require.NoError(t, s.Close())
	require.Len(t, atSyncs, 2)
	require.True(t, slices.Equal(file, atSyncs[0]), "the file is unchanged at the first sync")
	require.Equal(t, commitIn(atSyncs[1], 0), commitIn(atSyncs[1], 1))
}

// An Open that ends before its commit, as on a full disk, must leave an intact file. In a backup, the
// newest commit is always in the first meta page, even if its number is odd.
func TestInterruptedOpenDamagesNothing(t *testing.T) {
	if *childPath != "" {
		runLimitedOpen(t)
		return
	}
	for puts := 1; puts <= 2; puts++ {
		file, backup := fileWithPuts(t, puts)
		for name, data := range map[string][]byte{"file": file, "backup": backup} {
			t.Run(fmt.Sprint(name, " after ", puts, " puts"), func(t *testing.T) {
				for range 3 {
					data, _ = openBelow(t, data, metaPages)
				}
				path := writeFile(t, data)
				requireConsistent(t, path)
				s := open(t, path)
				require.Empty(t, damagedFiles(t, s))
				r, err := s.Get(numberedKey(puts - 1))
				require.NoError(t, err)
				require.Equal(t, "acknowledged", string(r.Value))
			})
		}
	}
}

// requireConsistent runs bbolt's own check.
func requireConsistent(t *testing.T, path string) {
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, PreLoadFreelist: true})
	require.NoError(t, err)
	defer db.Close()
	require.NoError(t, db.View(func(tx *bbolt.Tx) (err error) {
		for found := range tx.Check() {
			err = found
		}
		return err
	}))
}
