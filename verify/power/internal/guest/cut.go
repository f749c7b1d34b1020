//go:build linux

package guest

import "github.com/parley-go/parley/verify/power/internal/blocklog"

const cutDevice device = "cut"

// snapshot keeps replayDisk unchanged for the next cut. It is not persistent, and has chunks of 8 sectors.
var snapshot = target{"snapshot", replayDisk + " " + scratchDisk + " N 8"}

// MountCut mounts a disk that has got these writes since Format. The durable ones must begin with
// those of the previous call.
func (m *Machine) MountCut(durable, torn []blocklog.Write) error {
	if err := writeDisk(replayDisk, durable[m.replayed:]); err != nil {
		return err
	}
	m.replayed = len(durable)
	if err := m.mapper.create(cutDevice, snapshot); err != nil {
		return err
	}
	if err := writeDisk(cutDevice.path(), torn); err != nil {
		return err
	}
	return m.mount(cutDevice)
}

// UnmountCut discards the torn writes, and all changes since MountCut.
func (m *Machine) UnmountCut() error {
	if err := m.unmount(); err != nil {
		return err
	}
	return m.mapper.remove(cutDevice)
}
