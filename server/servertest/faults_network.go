package servertest

import (
	"fmt"
	"time"

	"github.com/parley-go/parley/transport/sim"
)

// unreachable matches a status that says that a link does not work.
const unreachable = "answer|reach|replies|cut off"

// A link is one direction between two nodes.
type link struct{ from, to string }

func linksFrom(from, to []*host) (links []link) {
	for _, a := range from {
		for _, b := range to {
			links = append(links, link{a.name, b.name})
		}
	}
	return links
}

func linksBetween(a, b []*host) []link { return append(linksFrom(a, b), linksFrom(b, a)...) }

// peersOf returns one other member, or all of them.
func (c *cluster) peersOf(h *host) []*host {
	peers := without(c.members(), h)
	one := []*host{oneOf(c.rand, peers...)}
	return oneOf(c.rand, one, one, peers)
}

func (c *cluster) cutLinks(h *host) {
	victim, peers := []*host{h}, c.peersOf(h)
	c.cut(fmt.Sprintf("the links between %s and %v are cut", withRole(h), peers), victim, linksBetween(victim, peers))
}

func (c *cluster) cutLinksOneWay(h *host) {
	victim, peers := []*host{h}, c.peersOf(h)
	if c.rand.IntN(2) == 0 {
		c.cut(fmt.Sprintf("all packets from %s to %v are lost", withRole(h), peers), victim, linksFrom(victim, peers))
	} else {
		c.cut(fmt.Sprintf("all packets from %v to %s are lost", peers, withRole(h)), victim, linksFrom(peers, victim))
	}
}

func (c *cluster) partition(*host) {
	rack := c.rack()
	rest := without(c.hosts, rack...)
	smaller := rack
	if c.isMajority(rack) {
		smaller = rest
	}
	c.cut(fmt.Sprintf("a partition separates %v from the other nodes", rack), smaller, linksBetween(rack, rest))
}

// cut cuts links. Each of them has an end in touches, so the other hosts still reach each other.
func (c *cluster) cut(what string, touches []*host, links []link) {
	c.begin(&fault{what: what, touches: touches, links: links, word: unreachable, end: c.world.Heal})
	for _, l := range links {
		c.world.Cut(l.from, l.to)
	}
}

func (c *cluster) losePackets(h *host) {
	c.degradeLinks(h, "lose a fifth of the packets", sim.Faults{Drop: 0.2})
}

func (c *cluster) delayPackets(h *host) {
	c.degradeLinks(h, "delay packets by 400 ms", sim.Faults{Delay: sim.Constant(400 * time.Millisecond)})
}

// degradeLinks makes links worse. They still work, so no status has to name them.
func (c *cluster) degradeLinks(h *host, how string, faults sim.Faults) {
	victim, peers := []*host{h}, c.peersOf(h)
	links := linksBetween(victim, peers)
	set := func(faults sim.Faults) {
		for _, l := range links {
			c.world.Link(l.from, l.to).Set(faults)
		}
	}
	what := fmt.Sprintf("the links between %s and %v %s", withRole(h), peers, how)
	c.begin(&fault{what: what, touches: victim, links: links, stillAnswers: true, lossy: faults.Drop > 0, end: func() { set(sim.Faults{}) }})
	set(faults)
}

func (c *cluster) failDNS(*host) {
	if c.subject == ofLibrary {
		for _, h := range c.members() {
			h.needsNoDNS = h.process().ready()
		}
	}
	c.begin(&fault{what: "DNS is down", touches: c.hosts, onlyLookups: true, word: "DNS|lookup", onlyIfUnready: true, end: func() {
		c.world.FailDNS(false)
	}})
	c.world.FailDNS(true)
}
