// Package mounttest lets tests pretend that their files are on a network volume. It mounts nothing.
package mounttest

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/parley-go/parley/internal/disk"
)

// SetTable replaces the table of mounts until the test ends. DEVICE in it stands for the device of a
// file that exists. The test must not be parallel, and is skipped unless it runs on Linux.
func SetTable(t *testing.T, file, table string) {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has a table of mounts")
	}
	device, ok := disk.DeviceOf(file)
	if !ok {
		t.Fatalf("%s has no device", file)
	}
	t.Setenv("PARLEY_ACCEPT_LOCAL_LOCK", "")
	original := disk.MountTable
	t.Cleanup(func() { disk.MountTable = original })
	disk.MountTable = filepath.Join(t.TempDir(), "mountinfo")
	if err := os.WriteFile(disk.MountTable, []byte(strings.ReplaceAll(table, "DEVICE", device)), 0o600); err != nil {
		t.Fatal(err)
	}
}

// RequireRefusal checks that open refuses an empty directory on NFS without locks, and leaves no
// file in it. It also checks that open succeeds once the environment accepts the risk.
func RequireRefusal(t *testing.T, open func(dir string) (io.Closer, error)) {
	t.Helper()
	dir := t.TempDir()
	SetTable(t, dir, "40 1 DEVICE / /data rw,relatime - nfs filer:/data rw,vers=3,nolock,local_lock=all\n")
	_, err := open(dir)
	if text := fmt.Sprint(err); !strings.Contains(text, "option nolock") || !strings.Contains(text, "PARLEY_ACCEPT_LOCAL_LOCK=1") {
		t.Fatalf("got the error %v, want one that names the option and the variable", err)
	}
	err = filepath.WalkDir(dir, func(path string, entry os.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			return fmt.Errorf("the refusal has left the file %s", path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("PARLEY_ACCEPT_LOCAL_LOCK", "1")
	opened, err := open(dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := opened.Close(); err != nil {
		t.Fatal(err)
	}
}
