//go:build linux

package guest

import (
	"errors"
	"os"

	"github.com/parley-go/parley/verify/power/internal/blocklog"
)

const (
	faultyDevice   device = "faulty"
	recorderDevice device = "recorder"
)

// The targets of faultyDevice. The failing one is up for 0 s and down for 1,000 s, in turn.
var (
	working = target{"linear", recorderDevice.path() + " 0"}
	failing = target{"flakey", recorderDevice.path() + " 0 0 1000 1 error_writes"}
)

// StartRecording mounts the empty file system, and records all writes to its disk.
func (m *Machine) StartRecording() error {
	if err := m.mapper.create(recorderDevice, target{"log-writes", liveDisk + " " + logDisk}); err != nil {
		return err
	}
	if err := m.mapper.create(faultyDevice, working); err != nil {
		return err
	}
	return m.mount(faultyDevice)
}

// Acknowledge adds a [blocklog.Mark] to the recording. Any process may call it.
func (m *Machine) Acknowledge(counter string, value int) error {
	return m.mapper.sendMessage(recorderDevice, "mark "+blocklog.Mark(counter, value))
}

// FailWrites makes the recorded disk fail all writes. Any process may call it.
func (m *Machine) FailWrites() error { return m.mapper.setTarget(faultyDevice, failing) }

// AllowWrites undoes FailWrites.
func (m *Machine) AllowWrites() error { return m.mapper.setTarget(faultyDevice, working) }

// RecoverFromErrors allows writes, and mounts the file system again if it has shut down. Otherwise the
// page cache stays, with the data that the kernel has failed to write.
func (m *Machine) RecoverFromErrors() error {
	if err := m.AllowWrites(); err != nil {
		return err
	}
	if m.isWritable() {
		return nil
	}
	if err := m.unmount(); err != nil {
		return err
	}
	return m.mount(faultyDevice)
}

// StopRecording unmounts the file system, and returns the recording.
func (m *Machine) StopRecording() ([]blocklog.Event, error) {
	if err := m.unmount(); err != nil {
		return nil, err
	}
	// The kernel completes the recording when it removes the device.
	if err := errors.Join(m.mapper.remove(faultyDevice), m.mapper.remove(recorderDevice)); err != nil {
		return nil, err
	}
	recording, err := os.Open(logDisk)
	if err != nil {
		return nil, err
	}
	defer recording.Close()
	return blocklog.Read(recording)
}
