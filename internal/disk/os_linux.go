package disk

import (
	"errors"
	"fmt"
	"os"
	"syscall"
)

// datasync is like fsync, but does not write the time of the last change.
func datasync(f *os.File) error {
	return retry("fdatasync", f, func(fd int) error { return syscall.Fdatasync(fd) })
}

func allocate(f *os.File, from, to int64) error {
	return retry("fallocate", f, func(fd int) error { return syscall.Fallocate(fd, 0, from, to-from) })
}

// DeviceOf returns the device of a file as MAJOR:MINOR. ok is false if the file cannot be found.
func DeviceOf(name string) (device string, ok bool) {
	var stat syscall.Stat_t
	if syscall.Stat(name, &stat) != nil {
		return "", false
	}
	// From its lowest bit, the number has 8 bits of the minor, the 12 of the major, and the other 12 of the minor.
	return fmt.Sprintf("%d:%d", stat.Dev>>8&0xfff, stat.Dev&0xff|stat.Dev>>12&0xfff00), true
}

func retry(op string, f *os.File, call func(fd int) error) error {
	fd := int(f.Fd())
	for {
		err := call(fd)
		switch {
		case err == nil:
			return nil
		case !errors.Is(err, syscall.EINTR):
			return &os.PathError{Op: op, Path: f.Name(), Err: err}
		}
	}
}
