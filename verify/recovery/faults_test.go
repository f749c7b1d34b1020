package recovery

import "github.com/parley-go/parley/transport/sim"

type fault string

const (
	none         fault = "none"
	cut          fault = "cut"     // the packets between the caller and all other nodes are lost
	noQuorum     fault = "quorum"  // servers a and b are down
	restart      fault = "restart" // all servers crash, and only the caller starts again at once
	cold         fault = "cold"    // the traffic begins before the other nodes have ever run
	stalledDisks fault = "disks"   // of all servers
)

var faults = []fault{none, cut, noQuorum, restart, cold, stalledDisks}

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
	}
}

func (c *cell) endFault(f fault) {
	switch f {
	case cut:
		c.world.Heal()
	case noQuorum, restart, cold:
		c.start(c.servers...)
	case stalledDisks:
		c.stallDisks(false)
	}
}

func (c *cell) stallDisks(stalled bool) {
	c.disksStalled.Store(stalled)
	for _, name := range c.servers {
		c.world.SetDisk(name, sim.DiskFaults{Stalled: stalled})
	}
}
