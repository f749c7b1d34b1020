package disk_test

import (
	"os"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/disk"
)

// enterWithLink enters a new directory, in which current leads to releases/42.
func enterWithLink(t *testing.T, dirs ...string) {
	if runtime.GOOS == "windows" {
		t.Skip(`Windows removes ".." before it follows links`)
	}
	t.Chdir(t.TempDir())
	for _, dir := range append(dirs, "releases/42") {
		require.NoError(t, os.MkdirAll(dir, 0o700))
	}
	require.NoError(t, os.Symlink("releases/42", "current"))
}

func TestCleanDirHidesNothingBehindALink(t *testing.T) {
	for name, test := range map[string]struct {
		existing []string
		refused  bool
	}{
		"nothing":               {},
		"two empty directories": {existing: []string{"data", "releases/data"}},
		"a store beside it":     {existing: []string{"data/marker", "releases/data"}},
		"two stores":            {existing: []string{"data/marker", "releases/data/marker"}},
		"a directory behind it": {existing: []string{"releases/data"}, refused: true},
		"a store behind it":     {existing: []string{"data", "releases/data/marker"}, refused: true},
	} {
		t.Run(name, func(t *testing.T) {
			enterWithLink(t, test.existing...)
			dir, err := disk.CleanDir(disk.OS{}, "current/../data", "marker")
			if test.refused {
				require.ErrorContains(t, err, `use a path without ".."`)
				return
			}
			require.NoError(t, err)
			require.Equal(t, "data", dir)
		})
	}
}

func TestDirOfFollowsALinkBeforeDots(t *testing.T) {
	for file, want := range map[string]string{
		"file":                           ".",
		"../../file":                     "../..",
		"current/file":                   "current",
		"current/../file":                "releases",
		"current/../new/file":            "releases/new",
		"current/../../current/../file":  "releases",
		"missing/../file":                ".",
		"current/../name ends with../db": "releases/name ends with..",
	} {
		t.Run(file, func(t *testing.T) {
			enterWithLink(t)
			require.Equal(t, want, disk.DirOf(file))
		})
	}
}
