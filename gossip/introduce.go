package gossip

import "time"

// introduce is an introduce.Func.
func (c *Cluster) introduce(name, address string) {
	c.config.Addresses.addIntroduced(name, address)
	c.useCore(func(now time.Duration) { c.core.pingIntroduced(now, name) })
}

// pingIntroduced pings a node that is no member. The seeds and the rounds of discovery stay as they are.
func (c *core) pingIntroduced(now time.Duration, name string) {
	c.advance(now)
	if c.self.state == left || c.nameTaken {
		return
	}
	switch p := c.peers[name]; {
	case p == nil:
		c.ping(newPeer(name, c.now))
	case !p.isMember():
		c.ping(p)
	}
}
