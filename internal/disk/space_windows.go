package disk

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"unsafe"
)

// SpaceOf returns the space of the file system that has a file or a directory. The error matches
// errors.ErrUnsupported if the path exists, but its file system does not tell.
func SpaceOf(path string) (Space, error) {
	info, err := os.Stat(path)
	if err != nil {
		return Space{}, err
	}
	if !info.IsDir() {
		path = directoryOf(path)
	}
	dir, err := syscall.UTF16PtrFromString(strings.TrimSuffix(filepath.Clean(path), `\`) + `\`) // a network share needs the backslash
	if err != nil {
		return Space{}, err
	}
	var free, total uint64
	ok, _, err := procGetDiskFreeSpaceEx.Call(uintptr(unsafe.Pointer(dir)), uintptr(unsafe.Pointer(&free)), uintptr(unsafe.Pointer(&total)), 0)
	if ok == 0 {
		return Space{}, fmt.Errorf("%w: measuring the disk of %s: %w", errors.ErrUnsupported, path, err)
	}
	return Space{Free: int64(min(free, math.MaxInt64)), Total: int64(min(total, math.MaxInt64))}, nil
}

// directoryOf follows symbolic links if it can, because they may lead to another disk.
func directoryOf(file string) string {
	if target, err := filepath.EvalSymlinks(file); err == nil {
		file = target
	}
	return filepath.Dir(file)
}
