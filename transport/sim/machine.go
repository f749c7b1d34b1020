package sim

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/parley-go/parley/internal/draw"
	"github.com/parley-go/parley/internal/machine"
	"github.com/parley-go/parley/internal/testkit/faultdisk"
	"github.com/parley-go/parley/internal/wait"
)

var errRunning = errors.New("it is running: crash or close it first")

type onMachine = machine.Holder

// hardware is the disk and the wall clock of a host.
type hardware struct {
	clockOffset atomic.Int64 // a time.Duration

	// Guarded by World.mu.
	disk        *faultdisk.Disk
	diskFaults  DiskFaults
	diskChanged wait.Change // announces new diskFaults
}

// machineOf returns what wal.Config.Machine and similar fields get from a node.
func machineOf(t *Transport) onMachine {
	m := mount{t, t.host.disk}
	return machine.Simulate(&machine.Parts{Listen: t.Listen, Dial: t.DialContext, Disk: m, Space: m.space, Now: t.Now})
}

// Now returns the time on the wall clock of the node, which World.SetClock sets. Use it for dates.
// Deadlines and durations need time.Now, which is the same on all nodes.
func (t *Transport) Now() time.Time {
	return time.Now().Add(time.Duration(t.host.clockOffset.Load()))
}

// SetClock sets the wall clock of a node to the true time plus offset, also for its later runs.
// Transport.Now reads that clock, and so do the parts of this library that run on the node. Timers
// are not affected, as on a real machine.
func (w *World) SetClock(name string, offset time.Duration) {
	w.t.Helper()
	w.runOnNodes(fmt.Sprintf("set clock %s %v", name, offset), []string{name}, func(nodes []*host) error {
		nodes[0].clockOffset.Store(int64(offset))
		return nil
	})
}

// DiskFaults are the lasting faults of a disk. The zero value is a disk that works.
type DiskFaults struct {
	// Full makes every write fail that needs more space, with syscall.ENOSPC. A log can still use
	// the space that it has allocated.
	Full bool
	// Stalled makes every sync of a file wait until the fault or the node ends.
	Stalled bool
}

// SetDisk replaces the faults of the disk of a node. They last when the node restarts.
func (w *World) SetDisk(name string, faults DiskFaults) {
	w.t.Helper()
	w.runOnNodes(fmt.Sprintf("set disk %s %+v", name, faults), []string{name}, func(nodes []*host) error {
		h := nodes[0]
		h.diskFaults = faults
		h.disk.SetFull(faults.Full)
		h.diskChanged.Announce()
		return nil
	})
}

// Wipe gives a node an empty disk without faults. The node must not be running.
func (w *World) Wipe(name string) {
	w.t.Helper()
	w.runOnNodes("wipe "+name, []string{name}, func(nodes []*host) error {
		if nodes[0].transport != nil {
			return errRunning
		}
		w.replaceDisk(nodes[0])
		return nil
	})
}

// replaceDisk gives a host an empty disk. The event loop calls it with mu held.
func (w *World) replaceDisk(h *host) {
	h.disk = faultdisk.New(draw.Key(w.config.Seed, "disk", h.name, w.Elapsed().String()))
	h.diskFaults = DiskFaults{}
}
