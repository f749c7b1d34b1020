//go:build linux

package guest

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// MountPoint has the file system of the current recording or cut.
const MountPoint = "/mnt"

// A FileSystem is a type of file system with its mount options.
type FileSystem struct {
	Name          string
	kind, options string
}

// ext4Options turn off the background work that would follow each mount.
const ext4Options = "noinit_itable,no_prefetch_block_bitmaps"

// The file systems of the guest. Ext4Writeback does not order the data of a file before its metadata.
var (
	Ext4          = FileSystem{"ext4", "ext4", ext4Options}
	Ext4Writeback = FileSystem{"ext4-writeback", "ext4", ext4Options + ",data=writeback,noauto_da_alloc"}
	XFS           = FileSystem{"xfs", "xfs", ""}
	Btrfs         = FileSystem{"btrfs", "btrfs", "nodiscard"}
)

func (m *Machine) mount(d device) error {
	if err := unix.Mount(d.path(), MountPoint, m.fs.kind, 0, m.fs.options); err != nil {
		return fmt.Errorf("mounting %s: %w", m.fs.Name, err)
	}
	return nil
}

func (m *Machine) unmount() error {
	if err := unix.Unmount(MountPoint, 0); err != nil {
		return fmt.Errorf("unmounting %s: %w", m.fs.Name, err)
	}
	return nil
}

// isWritable reports whether the mounted file system can still make a change durable.
func (m *Machine) isWritable() bool {
	probe, err := os.CreateTemp(MountPoint, "probe")
	if err != nil {
		return false
	}
	defer probe.Close()
	return probe.Sync() == nil
}
