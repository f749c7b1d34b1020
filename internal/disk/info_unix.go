//go:build unix

package disk

import (
	"io/fs"
	"syscall"
)

func idOf(info fs.FileInfo) ID {
	stat := info.Sys().(*syscall.Stat_t)
	return ID{Device: uint64(stat.Dev), Number: uint64(stat.Ino)} // the types differ between systems
}

func isUnlinked(info fs.FileInfo) bool { return info.Sys().(*syscall.Stat_t).Nlink == 0 }
