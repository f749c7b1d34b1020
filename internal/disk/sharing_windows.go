package disk

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"
)

// On Windows, a program that has a file open can keep others from opening, renaming and removing
// it. Virus scanners and backup agents do that for a moment, so these operations wait for them.
const (
	maxSharingWait = 2 * time.Second
	sharingPause   = 10 * time.Millisecond
)

func openFile(name string, flag int) (f *os.File, err error) {
	attempt := func() error {
		if flag == os.O_RDONLY {
			f, err = openForReading(name)
		} else {
			f, err = os.OpenFile(name, flag, 0o600)
		}
		return err
	}
	err = retryFor(maxSharingWait, attempt, sharingViolation)
	return f, err
}

// openForReading is like os.Open, but the file can be renamed and removed while it is open.
func openForReading(name string) (*os.File, error) {
	const shareAll = syscall.FILE_SHARE_READ | syscall.FILE_SHARE_WRITE | syscall.FILE_SHARE_DELETE
	f, err := createFile(name, syscall.GENERIC_READ, shareAll, syscall.OPEN_EXISTING)
	if err == nil {
		return f, nil
	}
	if errors.Is(err, sharingViolation) {
		return nil, &os.PathError{Op: "open", Path: name, Err: err}
	}
	return os.Open(name) // also opens directories, and long paths on older versions of Windows
}

func rename(from, to string) error {
	attempt := func() error {
		err := os.Rename(from, to)
		if errors.Is(err, syscall.ERROR_ACCESS_DENIED) && replaceOpenFile(from, to) {
			return nil
		}
		return err
	}
	return retryFor(maxSharingWait, attempt, sharingViolation, syscall.ERROR_ACCESS_DENIED)
}

// replaceOpenFile renames a file within its directory, and reports whether that has succeeded. Unlike
// os.Rename, os.Root asks for POSIX semantics, with which NTFS replaces a file that has readers.
func replaceOpenFile(from, to string) bool {
	if filepath.Dir(from) != filepath.Dir(to) {
		return false
	}
	dir, err := os.OpenRoot(filepath.Dir(from))
	if err != nil {
		return false
	}
	defer func() { _ = dir.Close() }()
	return dir.Rename(filepath.Base(from), filepath.Base(to)) == nil
}

// remove also waits for files that are removed already. Some file systems keep their names until the
// last reader closes them. Until then, access to them is denied, and their directory is not empty.
func remove(name string) error {
	existed := false
	attempt := func() error {
		err := os.Remove(name)
		if existed && errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		existed = true
		return err
	}
	return retryFor(maxSharingWait, attempt, sharingViolation, syscall.ERROR_ACCESS_DENIED, syscall.ERROR_DIR_NOT_EMPTY)
}

// retryFor repeats an attempt while it returns one of the transient errors, until the limit has passed.
// It uses the clock of the system, because other programs do not follow the virtual time of a test.
func retryFor(limit time.Duration, attempt func() error, transient ...syscall.Errno) error {
	start := uptimeMillis()
	for {
		err := attempt()
		var errno syscall.Errno
		if !errors.As(err, &errno) || !slices.Contains(transient, errno) {
			return err
		}
		if waited := time.Duration(uptimeMillis()-start) * time.Millisecond; waited+sharingPause > limit {
			return err
		}
		_, _, _ = procSleep.Call(uintptr(sharingPause.Milliseconds()))
	}
}

// uptimeMillis wraps around, so only the difference of two results has a meaning.
func uptimeMillis() uint32 {
	millis, _, _ := procGetTickCount.Call()
	return uint32(millis)
}
