package disk

import (
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"
)

// sharingViolation is ERROR_SHARING_VIOLATION.
const sharingViolation syscall.Errno = 32

// The functions of Windows that package syscall lacks.
var (
	kernel32               = syscall.NewLazyDLL("kernel32.dll")
	procGetDiskFreeSpaceEx = kernel32.NewProc("GetDiskFreeSpaceExW")
	procGetTickCount       = kernel32.NewProc("GetTickCount")
	procSleep              = kernel32.NewProc("Sleep")
)

// lock opens the file as its only writer. The kernel closes it when the process ends. A reader
// that passes FILE_SHARE_WRITE, as Go programs do, neither fails nor holds the lock. Any other reader
// cannot open a locked file. While such a reader has the file open, lock returns ErrLocked at once.
func lock(name string) (io.Closer, error) {
	f, err := createFile(name, syscall.GENERIC_READ|syscall.GENERIC_WRITE, syscall.FILE_SHARE_READ, syscall.OPEN_ALWAYS)
	if errors.Is(err, sharingViolation) {
		return nil, fmt.Errorf("%w: %s", ErrLocked, name)
	}
	if err != nil {
		return nil, &os.PathError{Op: "lock", Path: name, Err: err}
	}
	return f, nil
}

// createFile opens a file with a share mode, which package os does not let its caller choose.
func createFile(name string, access, share, disposition uint32) (*os.File, error) {
	path, err := syscall.UTF16PtrFromString(name)
	if err != nil {
		return nil, err
	}
	h, err := syscall.CreateFile(path, access, share, nil, disposition, syscall.FILE_ATTRIBUTE_NORMAL, 0)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(h), name), nil
}

// syncDir does nothing. Windows cannot sync directories, but its file system logs changes
// of names.
func syncDir(string) error { return nil }
