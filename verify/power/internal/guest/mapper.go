//go:build linux

package guest

import (
	"encoding/binary"
	"fmt"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/parley-go/parley/verify/power/internal/blocklog"
)

// A mapper calls the kernel's device mapper, as defined in linux/dm-ioctl.h. Starting dmsetup for
// each acknowledgement would be slow under emulation.
type mapper struct{ control *os.File }

// A device is the name of a mapped device.
type device string

func (d device) path() string { return "/dev/" + string(d) }

// A target says what a device does with reads and writes.
type target struct{ kind, parameters string }

func (m mapper) create(d device, t target) error {
	number, err := m.call(unix.DM_DEV_CREATE, d, nil)
	if err != nil {
		return err
	}
	if err := unix.Mknod(d.path(), unix.S_IFBLK|0o600, int(number)); err != nil {
		return fmt.Errorf("creating %s: %w", d.path(), err)
	}
	return m.setTarget(d, t)
}

func (m mapper) remove(d device) error {
	if _, err := m.call(unix.DM_DEV_REMOVE, d, nil); err != nil {
		return err
	}
	return os.Remove(d.path())
}

func (m mapper) setTarget(d device, t target) error {
	spec := unix.DmTargetSpec{Length: diskSize / blocklog.SectorSize}
	copy(spec.Target_type[:], t.kind)
	table, err := binary.Append(nil, binary.NativeEndian, spec)
	if err != nil {
		return err
	}
	if _, err := m.call(unix.DM_TABLE_LOAD, d, append(table, t.parameters...)); err != nil {
		return err
	}
	_, err = m.call(unix.DM_DEV_SUSPEND, d, nil) // without DM_SUSPEND_FLAG, this activates the table
	return err
}

func (m mapper) sendMessage(d device, text string) error {
	sector := make([]byte, 8) // zero selects the first target
	_, err := m.call(unix.DM_TARGET_MSG, d, append(sector, text...))
	return err
}

// call sends a command, and returns the number of the device.
func (m mapper) call(command uintptr, d device, payload []byte) (number uint64, err error) {
	var request struct {
		header  unix.DmIoctl
		payload [512]byte
	}
	request.header = unix.DmIoctl{
		Version:      [3]uint32{unix.DM_VERSION_MAJOR},
		Data_size:    uint32(unsafe.Sizeof(request)),
		Data_start:   unix.SizeofDmIoctl,
		Flags:        unix.DM_SKIP_LOCKFS_FLAG, // a new target must not sync the file system
		Target_count: 1,
	}
	copy(request.header.Name[:], d)
	copy(request.payload[:], payload)
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, m.control.Fd(), command, uintptr(unsafe.Pointer(&request))); errno != 0 {
		return 0, fmt.Errorf("command %#x for the device %s: %w", command, d, errno)
	}
	return request.header.Dev, nil
}
