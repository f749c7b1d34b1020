package disk

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func newFile(t *testing.T) string {
	name := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(name, []byte("data"), 0o600))
	return name
}

// closeSoon closes a file while the next operation of the test is waiting for it.
func closeSoon(t *testing.T, f *os.File) {
	closed := make(chan error)
	time.AfterFunc(3*sharingPause, func() { closed <- f.Close() })
	t.Cleanup(func() { require.NoError(t, <-closed) })
}

func TestOperationsWaitForAnotherProgram(t *testing.T) {
	closeOpened := func(f File, err error) error {
		if err != nil {
			return err
		}
		return f.Close()
	}
	replacement := newFile(t)
	for what, operation := range map[string]func(name string) error{
		"read":    func(name string) error { return closeOpened(OS{}.Open(name)) },
		"write":   func(name string) error { return closeOpened(OS{}.OpenWrite(name)) },
		"rename":  func(name string) error { return OS{}.Rename(name, name+".new") },
		"replace": func(name string) error { return OS{}.Rename(replacement, name) },
		"remove":  OS{}.Remove,
	} {
		t.Run(what, func(t *testing.T) {
			name := newFile(t)
			exclusive, err := createFile(name, syscall.GENERIC_READ, 0, syscall.OPEN_EXISTING)
			require.NoError(t, err)
			closeSoon(t, exclusive)
			synctest.Test(t, func(t *testing.T) { require.NoError(t, operation(name)) })
		})
	}
}

func TestDirectoryIsRemovedAfterItsLastReader(t *testing.T) {
	name := newFile(t)
	reader, err := openForReading(name)
	require.NoError(t, err)
	require.NoError(t, OS{}.Remove(name))
	closeSoon(t, reader)
	require.NoError(t, OS{}.Remove(filepath.Dir(name)))
	require.ErrorIs(t, OS{}.Remove(name), os.ErrNotExist)
}

func TestRetriesEnd(t *testing.T) {
	attempts := 0
	fail := func() error {
		attempts++
		return sharingViolation
	}
	require.ErrorIs(t, retryFor(time.Hour, fail, syscall.ERROR_ACCESS_DENIED), sharingViolation)
	require.Equal(t, 1, attempts, "the error is not transient")
	require.ErrorIs(t, retryFor(3*sharingPause, fail, sharingViolation), sharingViolation)
}

// An older release locks a file by opening it with no share mode.
func TestLockExcludesThatOfOlderReleases(t *testing.T) {
	name := newFile(t)
	oldLock := func() (*os.File, error) {
		return createFile(name, syscall.GENERIC_READ|syscall.GENERIC_WRITE, 0, syscall.OPEN_ALWAYS)
	}
	old, err := oldLock()
	require.NoError(t, err)
	_, err = lock(name)
	require.ErrorIs(t, err, ErrLocked)
	require.NoError(t, old.Close())

	held, err := lock(name)
	require.NoError(t, err)
	defer held.Close()
	_, err = oldLock()
	require.ErrorIs(t, err, sharingViolation)
}
