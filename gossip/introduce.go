package gossip

import "time"

// Introduce pings a node once, unless it is a member, and does not wait for the answer. The cluster
// uses the address only while it knows no other, and only if Config.Addresses is set.
func (c *Cluster) Introduce(name, address string) {
	if c.ctx.Err() != nil || name == c.config.Transport.Local() {
		return
	}
	if c.config.Addresses != nil {
		c.config.Addresses.addIntroduced(name, address)
	}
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
