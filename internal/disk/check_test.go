package disk_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/disk"
	"github.com/parley-go/parley/internal/faultdisk"
)

// watchFiles tracks the closed files /dir/0, /dir/1 and so on.
func watchFiles(t *testing.T, n int) (*faultdisk.Disk, *disk.Watched) {
	d := faultdisk.New(1)
	require.NoError(t, d.MakeDir("/dir"))
	w, err := disk.Watch(d, "/dir/lock", func(string) string { return "" })
	require.NoError(t, err)
	for i := range n {
		d.WriteFile(fmt.Sprint("/dir/", i), []byte("data"))
		require.NoError(t, disk.Track(w, fmt.Sprint("/dir/", i)))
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

func TestNothingIsWrittenToAnotherDirectory(t *testing.T) {
	d, w := watchFiles(t, 1)
	d.RemoveAll("/dir")
	require.NoError(t, d.MakeDir("/dir"))
	d.WriteFile("/dir/0", []byte("data"))
	_, createErr := w.Create("/dir/1")
	_, openErr := w.OpenWrite("/dir/0")
	for _, err := range []error{createErr, openErr, w.Remove("/dir/0"), w.Rename("/dir/0", "/dir/1"), w.MakeDir("/dir/sub"), w.Check()} {
		require.ErrorIs(t, err, disk.ErrLost)
	}
	require.Equal(t, []string{"/dir/0"}, d.Files())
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
