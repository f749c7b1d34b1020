//go:build darwin || dragonfly || freebsd || linux

package disk

import (
	"os"
	"syscall"
)

// SpaceOf returns the space of the file system that has dir.
func SpaceOf(dir string) (Space, error) {
	var stat syscall.Statfs_t
	if err := syscall.Statfs(dir, &stat); err != nil {
		return Space{}, &os.PathError{Op: "statfs", Path: dir, Err: err}
	}
	// The types of these fields differ between systems.
	block := int64(stat.Bsize)
	return Space{Free: max(int64(stat.Bavail), 0) * block, Total: int64(stat.Blocks) * block}, nil
}
