package servertest

import (
	"context"
	"slices"
	"time"
)

const lossTime = 10 * time.Second

// warmUp brings about what a service meets seldom under random faults: uncertain answers, a replay
// of the log, a snapshot that replaces an older state, and a lease that returns to a process. It comes
// before the actions, so that no other fault can be blamed.
func (c *cluster) warmUp() {
	c.rand = c.world.Rand("warm-up")
	allowFailedTasks := func(allow bool) {
		for _, h := range c.hosts {
			h.supervisor.allowFailedTasks(allow)
		}
	}
	allowFailedTasks(true) // a job may return the error of Propose, or the loss of its lease
	defer allowFailedTasks(false)
	for _, step := range []func(){c.loseAnswers, c.replayLog, c.fallBehind, c.passLeasesAround} {
		step()
		if !c.within(maxHealing, c.allServe) {
			c.failf(ruleHealing, "there has been no fault for 90 s, and some members are not ready or cannot write")
			return
		}
	}
	_ = c.checkKeys() // the end of the run also reports reads that fail
	c.checkService()
}

func (c *cluster) loseAnswers() {
	c.log.notef("for %v, some calls of Server.Propose return raft.ErrUncertain, and their commands are applied at once, later or never", lossTime)
	c.checker.answers.lose(c.world.Rand("answers"), lossTime, c.hosts)
	c.within(lossTime+time.Second, func() bool { return false })
}

// replayLog lets a node apply old commands again, in large batches and at another time.
func (c *cluster) replayLog() { c.reboot(c.follower()) }

// fallBehind restarts a node from its own snapshot. If the log is short, the node then also needs
// the snapshot of the leader.
func (c *cluster) fallBehind() {
	snapshot := func(p *process) {
		// The backups at the end of the run report a snapshot that fails.
		_ = p.call(10*time.Second, func(ctx context.Context, p *process) error { return p.Server.Node.Snapshot(ctx) })
	}
	h := c.follower()
	c.log.notef("%s takes a snapshot, crashes, and restarts when it is behind", withRole(h))
	if p := h.process(); p != nil {
		snapshot(p)
	}
	h.supervisor.crash()
	for range 3 {
		time.Sleep(time.Second)
		c.writes()
	}
	if c.snapshots.KeepEntries > 0 {
		c.onMembers(func(_ *host, p *process) { snapshot(p) })
	}
	c.start(h)
}

// follower returns a member that leads no group, if there is one.
func (c *cluster) follower() *host {
	followers := filter(c.members(), func(h *host) bool { return len(h.process().leads()) == 0 })
	if len(followers) == 0 {
		followers = c.members()
	}
	return oneOf(c.rand, followers...)
}

// allServe reports whether each member is ready and acknowledges a write.
func (c *cluster) allServe() bool {
	return c.allReady() && !slices.ContainsFunc(c.members(), func(h *host) bool {
		p := h.process()
		return p == nil || p.call(requestTimeout, c.load.write) != nil
	})
}
