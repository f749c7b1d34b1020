//go:build unix

package agetest

import (
	"io/fs"
	"syscall"
)

// allocatedSize includes space that is reserved beyond the end of the file. It is at least the length,
// so that a file system without such reservations gives the same result.
func allocatedSize(info fs.FileInfo) int64 {
	return max(info.Size(), 512*info.Sys().(*syscall.Stat_t).Blocks)
}
