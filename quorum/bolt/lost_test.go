//go:build linux || darwin

package bolt

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLostFileIsReportedAndCanBeBackedUp(t *testing.T) {
	t.Chdir(t.TempDir())
	require.NoError(t, os.Symlink(t.TempDir(), "link"))
	path, err := filepath.Abs("link/quorum.db")
	require.NoError(t, err)
	s := open(t, "link/quorum.db")
	t.Chdir(t.TempDir())
	_, _, err = s.DiskSpace()
	require.NoError(t, err, "a link and another working directory are no loss")

	require.NoError(t, os.Remove(path))
	_, _, err = s.DiskSpace()
	require.ErrorIs(t, err, fs.ErrNotExist)
	require.NoError(t, s.Put("k", record("v")))
	var backup bytes.Buffer
	_, err = s.WriteTo(&backup)
	require.NoError(t, err)

	require.NoError(t, os.WriteFile(path, backup.Bytes(), 0o600))
	_, _, err = s.DiskSpace()
	require.ErrorIs(t, err, fs.ErrNotExist, "the Storage does not write to the new file")
	saved, err := open(t, path).Get("k")
	require.NoError(t, err)
	require.Equal(t, record("v"), saved)
}
