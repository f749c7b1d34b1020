package disk_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/disk"
	"github.com/parley-go/parley/internal/testkit/faultdisk"
)

// watchFiles tracks the closed files /dir/0, /dir/1 and so on.
func watchFiles(t *testing.T, n int) (*faultdisk.Disk, *disk.Watched) {
	d := faultdisk.New(1)
	require.NoError(t, d.MakeDir("/dir"))
	w := disk.Watch(d, "/dir")
	for i := range n {
		d.WriteFile(fmt.Sprint("/dir/", i), []byte("data"))
		disk.Track(w, fmt.Sprint("/dir/", i))
	}
	return d, w
}

func TestOnlyACopyMayReplaceAClosedFile(t *testing.T) {
	d, w := watchFiles(t, 1)
	for _, other := range []string{"date", "data and more"} {
		d.WriteFile("/dir/0", []byte(other))
		require.ErrorIs(t, w.Check(), disk.ErrLost)
	}
	d.WriteFile("/dir/0", []byte("data"))
	require.NoError(t, w.Check())
}

func TestACopyOfAWrittenFileMustHaveTheLastWrite(t *testing.T) {
	d, w := watchFiles(t, 0)
	d.WriteFile("/dir/log", make([]byte, 4000))
	f, err := w.OpenWrite("/dir/log")
	require.NoError(t, err)
	var copies [][]byte
	for _, offset := range []int64{1000, 2000} {
		_, err = f.WriteAt([]byte("record"), offset)
		require.NoError(t, err)
		data, err := d.ReadFile("/dir/log")
		require.NoError(t, err)
		copies = append(copies, data)
	}
	d.WriteFile("/dir/log", copies[1])
	require.ErrorIs(t, w.Check(), disk.ErrLost, "the copy would not get the next write")
	require.NoError(t, f.Close())
	require.NoError(t, w.Check())
	d.WriteFile("/dir/log", copies[0])
	require.ErrorIs(t, w.Check(), disk.ErrLost)
}

func TestAnyDirectoryAtThePathIsUsed(t *testing.T) {
	d, w := watchFiles(t, 1)
	d.RemoveAll("/dir")
	_, err := w.Create("/dir/1")
	require.ErrorIs(t, err, disk.ErrLost)
	require.NoError(t, w.MakeDir("/dir"))
	_, err = w.Create("/dir/1")
	require.NoError(t, err)
	require.ErrorContains(t, w.Check(), "/dir/0 was deleted")
	require.Equal(t, []string{filepath.FromSlash("/dir/1")}, d.Files())
}

func TestManyFilesAreCheckedLessOften(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, w := watchFiles(t, 1000)
		require.NoError(t, w.Check())
		d.RemoveAll("/dir/7")
		require.NoError(t, w.Check())
		time.Sleep(10 * time.Second)
		require.ErrorContains(t, w.Check(), "/dir/7 was deleted")
	})
}

func TestFilesAreFoundAfterAChangeOfTheWorkingDirectory(t *testing.T) {
	first, second := t.TempDir(), t.TempDir()
	t.Chdir(first)
	name := filepath.Join("dir", "file")
	require.NoError(t, os.Mkdir("dir", 0o700))
	require.NoError(t, os.WriteFile(name, []byte("data"), 0o600))
	w := disk.Watch(disk.OS{}, "dir")
	t.Chdir(second)
	info, err := w.Stat(name)
	require.NoError(t, err)
	require.EqualValues(t, 4, info.Size)
}
