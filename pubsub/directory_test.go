package pubsub

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSystemFilesAreIgnoredAndHideNoTopic(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, os.DirFS("testdata/release3/log")))
	l, err := OpenLog(dir, LogConfig{})
	require.NoError(t, err)
	for _, topic := range []string{"._mail", ".DS_Store", "desktop.ini", ".."} {
		_, err = l.Append(t.Context(), topic, "", nil)
		require.NoError(t, err)
	}
	want := l.Topics()
	require.NoError(t, l.Close())

	var added []string
	require.NoError(t, fs.WalkDir(os.DirFS(dir), ".", func(path string, entry fs.DirEntry, err error) error {
		for _, name := range []string{"._" + entry.Name(), ".DS_Store", "Thumbs.db", "desktop.ini"} {
			added = append(added, filepath.Join(dir, filepath.Dir(path), name))
		}
		return err
	}))
	for _, path := range added {
		require.NoError(t, os.WriteFile(path, []byte("\x00\x05\x16\x07"), 0o600))
	}
	found, err := VerifyLog(t.Context(), dir)
	require.NoError(t, err)
	require.Empty(t, found)
	l, err = OpenLog(dir, LogConfig{})
	require.NoError(t, err)
	defer l.Close()
	require.Equal(t, want, l.Topics())
	require.NoError(t, l.DeleteTopic(t.Context(), sampleTopic))
}

func TestNameOfADeviceIsInvalidOnlyWhereNoFileCanHaveIt(t *testing.T) {
	l, err := OpenLog(t.TempDir(), LogConfig{})
	require.NoError(t, err)
	defer l.Close()
	_, err = l.Append(t.Context(), "nul.events", "", nil)
	if filepath.IsLocal("nul.events.topic") {
		require.NoError(t, err)
		return
	}
	require.ErrorIs(t, err, ErrInvalid)
	require.ErrorIs(t, l.Consume(t.Context(), "t", Group{Name: "nul"}, succeed), ErrInvalid)
}
