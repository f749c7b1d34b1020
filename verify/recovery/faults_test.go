package recovery

import (
	"slices"

	"github.com/parley-go/parley/transport/sim"
)

type fault string

const (
	none         fault = "none"
	cut          fault = "cut"       // the packets between the caller and all other nodes are lost
	noQuorum     fault = "quorum"    // servers a and b are down
	restart      fault = "restart"   // all servers crash, and only the caller starts again at once
	cold         fault = "cold"      // the traffic begins before the other nodes have ever run
	stalledDisks fault = "disks"     // of all servers
	silent       fault = "silent"    // the packets from and to server a are lost; it leads all groups
	lost         fault = "lost"      // the same for the spare server of the row, which never comes back
	ownDisk      fault = "own-disk"  // the disk of the caller stalls
	peerDisk     fault = "peer-disk" // the disk of server a stalls
	stalledApply fault = "apply"     // the state machines of all servers stall, and their logs work
)

// deadlineFaults meet the callers that have a deadline.
var deadlineFaults = []fault{none, cut, noQuorum, restart, cold, stalledDisks}

// cancelFaults returns the faults that meet the callers that cancel. The first is that of a run without -grid.
func (r row) cancelFaults() []fault {
	if r.spare == "" {
		return []fault{silent, r.fault, none}
	}
	return []fault{lost, silent, r.fault, none}
}

func (c *cell) beginFault(f fault) {
	switch f {
	case cut:
		c.world.Partition([]string{c.caller}, c.others())
	case noQuorum:
		c.crash("a", "b")
	case restart:
		c.crash(c.servers...)
		c.start(c.caller)
	case stalledDisks:
		c.stallDisks(true)
	case ownDisk:
		c.world.SetDisk(c.caller, sim.DiskFaults{Stalled: true})
	case peerDisk:
		c.world.SetDisk("a", sim.DiskFaults{Stalled: true})
	case stalledApply:
		c.disksStalled.Store(true)
	case silent:
		c.silence("a")
	case lost:
		c.silence(c.spare)
	}
}

func (c *cell) silence(server string) {
	rest := slices.DeleteFunc(append(c.others(), c.caller), func(name string) bool { return name == server })
	c.world.Partition([]string{server}, rest)
}

func (c *cell) endFault(f fault) {
	switch f {
	case cut, silent:
		c.world.Heal()
	case noQuorum, restart, cold:
		c.start(c.servers...)
	case stalledDisks:
		c.stallDisks(false)
	case ownDisk:
		c.world.SetDisk(c.caller, sim.DiskFaults{})
	case peerDisk:
		c.world.SetDisk("a", sim.DiskFaults{})
	case stalledApply:
		c.disksStalled.Store(false)
	}
}

func (c *cell) stallDisks(stalled bool) {
	c.disksStalled.Store(stalled)
	for _, name := range c.servers {
		c.world.SetDisk(name, sim.DiskFaults{Stalled: stalled})
	}
}
