//go:build linux

// Package guest has all code of verify/power that touches a device or a mount. That code is reached
// through a [Machine], and [Open] returns one only in the guest of .ci/run power.
//
// All disks are sparse, and in memory. The device mapper stacks them like this:
//
//	recording:  file system → faultyDevice → recorderDevice → liveDisk and logDisk
//	a cut:      file system → cutDevice → replayDisk and scratchDisk
package guest

import (
	"encoding/gob"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/parley-go/parley/verify/power/internal/blocklog"
)

const (
	liveDisk    = "/dev/ram0" // has all writes of a recording
	logDisk     = "/dev/ram1" // has the events of that recording
	replayDisk  = "/dev/ram2" // has the durable writes of a cut
	scratchDisk = "/dev/ram3" // has its torn writes, and those of the recovery

	// diskSize is also in .ci/power.sh. raft/wal keeps surplus files only if 8 GiB are free.
	diskSize = 12 << 30
)

// guestParameter is on the command line with which .ci/power.sh starts the kernel.
const guestParameter = "parley_power=guest"

var errNoGuest = errors.New("this program overwrites block devices, so it runs only in the guest of .ci/run power")

// A Machine has the disks of the guest.
type Machine struct {
	mapper   mapper
	fs       FileSystem
	replayed int // the number of durable writes on replayDisk
}

// Open returns an error outside the guest, before it has opened any device.
func Open() (*Machine, error) {
	commandLine, err := os.ReadFile("/proc/cmdline")
	if err != nil || !isGuest(string(commandLine)) {
		return nil, errors.Join(errNoGuest, err)
	}
	control, err := os.OpenFile("/dev/mapper/control", os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	return &Machine{mapper: mapper{control}}, nil
}

func isGuest(kernelCommandLine string) bool {
	return slices.Contains(strings.Fields(kernelCommandLine), guestParameter)
}

// Format erases all disks, and provides an empty file system for a recording and its cuts.
func (m *Machine) Format(fs FileSystem) error {
	m.fs = fs
	m.replayed = 0
	reload := fmt.Sprintf("rmmod brd && insmod /modules/brd.ko rd_nr=4 rd_size=%d", diskSize>>10)
	if output, err := exec.Command("sh", "-c", reload).CombinedOutput(); err != nil {
		return fmt.Errorf("replacing the disks: %w: %s", err, output)
	}
	image, err := os.Open("/images/" + fs.kind)
	if err != nil {
		return err
	}
	defer image.Close()
	var pages []blocklog.Write
	if err := gob.NewDecoder(image).Decode(&pages); err != nil {
		return fmt.Errorf("reading %s: %w", image.Name(), err)
	}
	return errors.Join(writeDisk(liveDisk, pages), writeDisk(replayDisk, pages))
}

func writeDisk(path string, writes []blocklog.Write) error {
	disk, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer disk.Close()
	for _, w := range writes {
		if _, err := disk.WriteAt(w.Data, w.Offset); err != nil {
			return err
		}
	}
	return disk.Sync()
}
