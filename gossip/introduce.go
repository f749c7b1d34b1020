package gossip

import (
	"time"

	"github.com/parley-go/parley/internal/introduce"
)

func init() {
	introduce.Node = func(cluster introduce.Cluster, name, address string) {
		if c, ok := cluster.(*Cluster); ok {
			c.config.Addresses.addIntroduced(name, address)
			c.useCore(func(now time.Duration) { c.core.pingIntroduced(now, name) })
		}
	}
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
