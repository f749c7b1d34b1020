package bolt

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func backUp(t *testing.T, s *Storage) []byte {
	var backup bytes.Buffer
	n, err := s.WriteTo(&backup)
	require.NoError(t, err)
	require.EqualValues(t, backup.Len(), n)
	return backup.Bytes()
}

func TestTheFileGrowsDuringASlowBackup(t *testing.T) {
	s := open(t, writeFile(t, golden(t, "release3")))
	if mapSize(s.path) == 0 {
		t.Skip("this system reserves no address space")
	}
	r, w := io.Pipe()
	go func() {
		_, err := s.WriteTo(w)
		w.CloseWithError(err)
	}()
	var backup bytes.Buffer
	_, err := io.CopyN(&backup, r, 1)
	require.NoError(t, err)
	require.NoError(t, s.Put("key-01", record(string(make([]byte, 1<<20)))))
	_, err = io.Copy(&backup, r)
	require.NoError(t, err)
	requireEntries(t, open(t, writeFile(t, backup.Bytes())), goldenEntries())
}

func TestFreeSpaceIsNeitherWrittenNorBackedUp(t *testing.T) {
	s := open(t, writeFile(t, golden(t, "release3")))
	bytesOfACommit := func() int64 {
		before := s.db.Stats().TxStats.PageAlloc
		require.NoError(t, s.SaveState([]byte("saved")))
		return s.db.Stats().TxStats.PageAlloc - before
	}
	before := bytesOfACommit()
	for _, key := range []string{"x", "y"} {
		require.NoError(t, s.Put(key, record(string(make([]byte, 2<<20)))))
	}
	require.NoError(t, s.Delete("x"))
	require.NoError(t, s.Delete("y"))
	require.Equal(t, before, bytesOfACommit())

	backup := backUp(t, s)
	require.Less(t, len(backup), 1<<20)
	requireEntries(t, open(t, writeFile(t, backup)), goldenEntries())
	files, err := os.ReadDir(filepath.Dir(s.path))
	require.NoError(t, err)
	require.Len(t, files, 1)
}
