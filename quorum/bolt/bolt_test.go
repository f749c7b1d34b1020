package bolt

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/ring"
	"github.com/parley-go/parley/transport/mem"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func open(t *testing.T, path string) *Storage {
	t.Helper()
	s, err := Open(path, Config{})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	return s
}

func newPath(t *testing.T) string { return filepath.Join(t.TempDir(), "new", "quorum.db") }

func record(value string) quorum.Record {
	return quorum.Record{Version: quorum.Version{Time: 1, Node: "a"}, Value: []byte(value)}
}

func scan(s *Storage) (entries []quorum.Entry, err error) {
	for entry, err := range s.Scan() {
		if err != nil {
			return nil, err
		}
		entries = append(entries, entry)
	}
	return entries, nil
}

func reopen(t *testing.T, s *Storage) *Storage {
	t.Helper()
	require.NoError(t, s.Close())
	return open(t, s.path)
}

func requireEntries(t *testing.T, s *Storage, want []quorum.Entry) {
	t.Helper()
	entries, err := scan(s)
	require.NoError(t, err)
	require.Equal(t, want, entries)
}

func TestDiskSpace(t *testing.T) {
	if runtime.GOOS != "linux" && runtime.GOOS != "darwin" {
		t.Skip("this system may not tell")
	}
	free, total, err := open(t, newPath(t)).DiskSpace()
	require.NoError(t, err)
	require.Positive(t, free)
	require.GreaterOrEqual(t, total, free)
}

func TestTheFileAndItsBackupHaveAllChanges(t *testing.T) {
	s := open(t, newPath(t))
	state, err := s.LoadState()
	require.NoError(t, err)
	require.Nil(t, state)
	require.NoError(t, s.Put("k", record("first")))
	require.NoError(t, s.Put("k", record("second")))
	require.NoError(t, s.Put("gone", record("x")))
	require.NoError(t, s.Delete("gone"))
	require.ErrorIs(t, s.Put("", record("x")), quorum.ErrInvalid)
	require.NoError(t, s.SaveState([]byte("state")))
	var backup bytes.Buffer
	_, err = s.WriteTo(&backup)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(s.path+".backup", backup.Bytes(), 0o600))
	require.NoError(t, s.Close())
	require.ErrorIs(t, s.Delete("k"), quorum.ErrClosed)

	for _, s := range []*Storage{open(t, s.path), open(t, s.path+".backup")} {
		entries, err := scan(s)
		require.NoError(t, err)
		require.Equal(t, []quorum.Entry{{Key: "k", Record: record("second")}}, entries)
		state, err := s.LoadState()
		require.NoError(t, err)
		require.Equal(t, "state", string(state))
	}
}

func TestConcurrentWritesShareACommit(t *testing.T) {
	s := open(t, newPath(t))
	commits := func() (id int) {
		require.NoError(t, s.view(func(tx *bbolt.Tx) error { id = tx.ID(); return nil }))
		return id
	}
	before := commits()
	s.commitMu.Lock() // like a commit in progress
	var writers sync.WaitGroup
	for i := range 200 {
		writers.Go(func() { assert.NoError(t, s.Put(fmt.Sprint(i), record("v"))) })
	}
	for all := false; !all; runtime.Gosched() {
		s.mu.Lock()
		all = s.next != nil && len(s.next.writes) == 200
		s.mu.Unlock()
	}
	s.commitMu.Unlock()
	writers.Wait()
	require.Equal(t, before+1, commits())
	entries, err := scan(s)
	require.NoError(t, err)
	require.Len(t, entries, 200)
}

func TestAFileIsOpenOnlyOnce(t *testing.T) {
	s := open(t, newPath(t))
	_, err := Open(s.path, Config{LockTimeout: time.Millisecond})
	require.ErrorIs(t, err, ErrLocked)
	require.ErrorContains(t, err, s.path)
	_, err = Open(s.path, Config{LockTimeout: -1})
	require.ErrorContains(t, err, "LockTimeout is -1ns")
}

func TestDamageIsReported(t *testing.T) {
	replace := func(old, damaged string) func([]byte) []byte {
		return func(b []byte) []byte { return bytes.ReplaceAll(b, []byte(old), []byte(damaged)) }
	}
	for name, damage := range map[string]func([]byte) []byte{
		"value":  replace("precious", "pretious"),
		"key":    replace("user:42", "user:43"),
		"bucket": replace("records", "recordz"),
		"header": func(b []byte) []byte { return make([]byte, len(b)) },
		"pages":  func(b []byte) []byte { clear(b[2*os.Getpagesize():]); return b },
	} {
		t.Run(name, func(t *testing.T) {
			s := open(t, newPath(t))
			require.NoError(t, s.Put("user:42", record("precious")))
			require.NoError(t, s.Close())
			data, err := os.ReadFile(s.path)
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(s.path, damage(data), 0o600))
			if s, err = Open(s.path, Config{}); err == nil {
				_, err = scan(s)
				require.NoError(t, s.Close())
			}
			require.ErrorIs(t, err, quorum.ErrCorrupt)
		})
	}
}

func TestAFullDiskFailsOnlyTheWrite(t *testing.T) { synctest.Test(t, testFullDisk) }

func testFullDisk(t *testing.T) {
	s := open(t, newPath(t))
	require.NoError(t, s.Put("k", record("old")))
	large := record(string(make([]byte, 1<<20)))
	s.db.MaxSize = 1 // like a full disk
	require.Error(t, s.Put("k", large))
	want := []quorum.Entry{{Key: "k", Record: record("old")}}
	requireEntries(t, s, want)
	requireEntries(t, open(t, writeFile(t, backUp(t, s))), want)

	s.db.MaxSize = 0
	require.Error(t, s.Put("later", large), "the Storage has asked bbolt again at once")
	require.NoError(t, s.Delete("other"))
	require.NoError(t, s.SaveState([]byte("state")))
	time.Sleep(refusalTime)
	require.NoError(t, s.Put("later", large))
	requireEntries(t, reopen(t, s), append(want, quorum.Entry{Key: "later", Record: large}))
}

func TestTheFormatIsFrozen(t *testing.T) {
	s := open(t, newPath(t))
	require.NoError(t, s.Put("k", record("v")))
	require.NoError(t, s.view(func(tx *bbolt.Tx) error {
		assert.Equal(t, "010100000161000176b2dfdb0f", fmt.Sprintf("%x", tx.Bucket([]byte("records")).Get([]byte("k"))))
		return nil
	}))
}

func TestDataAndEpochSurviveTheRestartOfAllNodes(t *testing.T) {
	dir, ctx := t.TempDir(), t.Context()
	first, err := ring.New(ring.Config{}, ring.Node{Name: "a"}, ring.Node{Name: "b"}, ring.Node{Name: "c"})
	require.NoError(t, err)
	start := func(t *testing.T, names ...string) (last *quorum.Store) {
		network := mem.NewNetwork()
		var stores []*quorum.Store
		for _, name := range names {
			tr, err := network.Join(name)
			require.NoError(t, err)
			store, err := quorum.Start(quorum.Config{Transport: tr, Ring: first, Storage: open(t, filepath.Join(dir, name)), Timeout: time.Hour})
			require.NoError(t, err)
			t.Cleanup(func() { _, _ = store.Close(), tr.Close() })
			stores = append(stores, store)
		}
		for _, last = range stores {
			require.NoError(t, last.Ready(ctx))
		}
		return last
	}
	t.Run("write", func(t *testing.T) {
		store := start(t, "a", "b", "c", "d", "e")
		for _, key := range []string{"kept", "deleted"} {
			_, err := store.Put(ctx, key, []byte("v"), quorum.Version{})
			require.NoError(t, err)
		}
		_, err := store.Delete(ctx, "deleted", quorum.Version{})
		require.NoError(t, err)
		require.NoError(t, store.Reconfigure(ctx, quorum.Epoch{Number: 1, Nodes: []ring.Node{{Name: "d"}, {Name: "e"}}}))
	})
	store := start(t, "d", "e")
	for key, want := range map[string][][]byte{"kept": {[]byte("v")}, "deleted": nil} {
		value, err := store.Get(ctx, key)
		require.NoError(t, err)
		require.Equal(t, want, value.Siblings)
	}
}
