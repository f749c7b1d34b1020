package servertest

import (
	"slices"
	"time"

	"github.com/parley-go/parley/transport/sim"
)

// A fault is in force from its action until endFaults.
type fault struct {
	what string // in words
	end  func()

	touches      []*host // these hosts are not sound
	mayExit      bool    // their nodes may exit
	stillAnswers bool    // they are slow, but other nodes reach them
	onlyLookups  bool    // the hosts that need no DNS stay sound

	damagesSnapshot bool // of the group "state" on these hosts

	links []link // that are cut or degraded; each has an end in touches
	lossy bool   // these links can be silent for seconds at any time

	// word is a regular expression that some status or exit must match. It is empty if the service
	// need not notice the fault.
	word          string
	onlyIfUnready bool // word applies only if a member is not ready
}

// begin records a fault. Call it before the fault can have an effect.
func (c *cluster) begin(f *fault) {
	c.log.notef("%s", f.what)
	c.faults = append(c.faults, f)
	if f.mayExit {
		for _, h := range f.touches {
			h.supervisor.allowExit(true)
		}
	}
}

// endFaults ends all faults, and gives the nodes that have exited time to restart.
func (c *cluster) endFaults() {
	if len(c.faults) == 0 {
		return
	}
	c.log.notef("all faults end")
	for _, f := range c.faults {
		f.end()
	}
	time.Sleep(2 * restartDelay)
	c.faults = nil
	for _, h := range c.hosts {
		h.supervisor.allowExit(false)
	}
}

func (c *cluster) touched(h *host) bool {
	return slices.ContainsFunc(c.faults, func(f *fault) bool {
		if f.onlyLookups && h.needsNoDNS {
			return false
		}
		return slices.Contains(f.touches, h)
	})
}

// answers reports whether other nodes can reach a started host for certain.
func (c *cluster) answers(h *host) bool {
	return !slices.ContainsFunc(c.faults, func(f *fault) bool { return !f.stillAnswers && slices.Contains(f.touches, h) })
}

// waitLimit returns how long a check waits that may depend on any link. On a lossy link, TCP doubles
// its pause after each loss in a row, so no status can promise the usual limit.
func (c *cluster) waitLimit(limit time.Duration) time.Duration {
	if slices.ContainsFunc(c.faults, func(f *fault) bool { return f.lossy }) {
		return limit + time.Minute
	}
	return limit
}

func (c *cluster) linksWork() bool {
	return !slices.ContainsFunc(c.faults, func(f *fault) bool { return len(f.links) > 0 })
}

// hasBadLink reports whether a fault is on a link between h and another member.
func (c *cluster) hasBadLink(h *host) bool {
	links := linksBetween([]*host{h}, c.members())
	return slices.ContainsFunc(c.faults, func(f *fault) bool {
		return slices.ContainsFunc(f.links, func(l link) bool { return slices.Contains(links, l) })
	})
}

func (c *cluster) crashNode(h *host) {
	c.begin(&fault{what: withRole(h) + " crashes and stays down", touches: []*host{h}, word: h.name, end: func() {
		if h.member {
			c.start(h)
		}
	}})
	h.supervisor.crash()
}

func (c *cluster) restartNode(h *host) {
	if !h.supervisor.started() {
		return
	}
	if c.rand.IntN(2) == 0 {
		c.reboot(h)
		return
	}
	c.log.notef("%s gets SIGTERM, and restarts with a new IP address", withRole(h))
	c.terminate(h)
	c.startElsewhere(h)
}

// reboot crashes a started node and starts it again.
func (c *cluster) reboot(h *host) {
	c.log.notef("%s crashes, and restarts with a new IP address", withRole(h))
	h.supervisor.crash()
	c.startElsewhere(h)
}

// startElsewhere starts a stopped node after a second, with a new IP address.
func (c *cluster) startElsewhere(h *host) {
	time.Sleep(time.Second)
	c.world.Renumber(h.name)
	c.start(h)
}

func (c *cluster) cutPower(*host) {
	started := filter(c.hosts, func(h *host) bool { return h.supervisor.started() })
	renumber := c.rand.IntN(2) == 0
	if renumber {
		c.log.notef("all nodes lose power, and restart with new IP addresses")
	} else {
		c.log.notef("all nodes lose power, and restart")
	}
	for _, h := range started {
		c.world.SetDisk(h.name, sim.DiskFaults{Full: h.diskFaults.Full, Stalled: true}) // so that some writes are not synced
	}
	time.Sleep(500 * time.Millisecond)
	for _, h := range started {
		h.supervisor.crash()
	}
	for _, h := range started {
		c.world.SetDisk(h.name, h.diskFaults)
		if renumber {
			c.world.Renumber(h.name)
		}
		c.start(h)
	}
}

func (c *cluster) setClockAhead(h *host)  { c.setClock(h, 1, "ahead") }
func (c *cluster) setClockBehind(h *host) { c.setClock(h, -1, "behind") }

func (c *cluster) setClock(h *host, sign time.Duration, direction string) {
	type amount struct {
		duration time.Duration
		text     string
	}
	by := oneOf(c.rand, amount{30 * time.Second, "30 seconds"}, amount{5 * time.Minute, "5 minutes"},
		amount{50 * time.Minute, "50 minutes"}, amount{2 * year, "2 years"})
	c.begin(&fault{
		what: "the clock of " + withRole(h) + " is " + by.text + " " + direction, touches: []*host{h}, mayExit: true, word: "clock|current time",
		end: func() { c.world.SetClock(h.name, h.clockError) },
	})
	c.world.SetClock(h.name, h.clockError+sign*by.duration)
	if c.rand.IntN(2) == 0 && h.supervisor.started() {
		c.reboot(h)
	}
}

func (c *cluster) endCertificates(h *host) {
	hosts, what := []*host{h}, "the certificate of "+withRole(h)+" ends"
	if c.rand.IntN(2) == 0 {
		hosts, what = c.hosts, "the certificates of all nodes end"
	}
	issue := func(life time.Duration) {
		for _, h := range hosts {
			c.authority.issue(h.name, life)
		}
	}
	c.begin(&fault{what: what + " in 10 seconds", touches: hosts, mayExit: true, word: "certificate", end: func() { issue(year) }})
	issue(10 * time.Second)
}
