//go:build !linux

package disk

import (
	"errors"
	"os"
)

func datasync(f *os.File) error { return f.Sync() }

func allocate(*os.File, int64, int64) error { return errors.ErrUnsupported }

// DeviceOf knows no device, because only Linux has a table of mounts that names them.
func DeviceOf(string) (device string, ok bool) { return "", false }
