package core

import "slices"

// How often the time-out, and the pause between repeated messages, double with the view.
const (
	maxTimeoutDoublings = 16
	maxRepeatDoublings  = 3
)

// Tick advances the timers.
func (c *Core) Tick() {
	pause := c.config.Timeout / 2 << min(c.view-c.invalidViews, maxRepeatDoublings)
	if c.watchOldest(); c.oldest != 0 {
		c.age++
		c.out.Forward = c.age%pause == 0
	}
	if c.viewHasBegun() {
		c.elapsed++
	}
	if c.hasInvalidProposal() {
		c.invalidTicks++
	}
	if c.ticks++; c.ticks%pause == 0 || c.firstVote == 0 {
		c.repeat()
	}
}

// SetGrace adds ticks to the time-out of each view, until the next call.
func (c *Core) SetGrace(ticks int) { c.grace = ticks }

// HasLeftView reports whether a member has asked for a later view than that of this node.
func (c *Core) HasLeftView(member int) bool {
	m := c.latest[ViewChange][member]
	return m != nil && m.View > c.view
}

func (c *Core) watchOldest() {
	if oldest := c.host.Oldest(); oldest != c.oldest {
		c.oldest, c.age = oldest, 0
	}
}

// viewHasBegun reports whether the timer of the view runs. It waits for a quorum, because a
// node that is cut off would otherwise reach views to which the others take ages to follow.
func (c *Core) viewHasBegun() bool {
	if c.accepted != nil {
		return true
	}
	if c.view == 0 {
		return c.number() <= EmptyBatches && c.mayVote()
	}
	return c.viewReachedBy(c.quorum) >= c.view
}

// viewReachedBy returns the highest view that count members have asked for or passed.
func (c *Core) viewReachedBy(count int) uint64 {
	views := make([]uint64, 0, MaxMembers)
	for _, m := range c.received(ViewChange) {
		if m != nil {
			views = append(views, m.View)
		}
	}
	if len(views) < count {
		return 0
	}
	slices.Sort(views)
	return views[len(views)-count]
}

// changeView leaves the view after a time-out, or if an honest member is in a later one.
//
// While a request is overdue, the node leaves view 0 of every batch at once. So a primary cannot
// stay by deciding other requests. In later views the node accepts a batch without its request,
// because the overdue requests of different nodes may not fit into one batch.
//
// After an invalid proposal, the node waits only as long as the votes take that could confirm it.
// Such a view does not show that the time-out is too short, so it does not double it.
func (c *Core) changeView() {
	view := c.viewReachedBy(Faulty(c.config.Members) + 1)
	overdue := c.view == 0 && c.age-c.grace >= c.config.Timeout
	invalid := c.hasInvalidProposal() && c.invalidTicks > c.config.Timeout/5
	if invalid {
		c.invalidViews++
	}
	if overdue || invalid || c.elapsed-c.grace >= c.config.Timeout<<min(c.view-c.invalidViews, maxTimeoutDoublings) {
		view = max(view, c.view+1)
	}
	if view > c.view {
		c.save(unsigned(Statement{Kind: ViewChange, Number: c.number(), View: view}))
		c.broadcast(ViewChange)
	}
}

func (c *Core) hasInvalidProposal() bool {
	m := c.latest[Propose][c.Primary()]
	return m != nil && m.View == c.view && c.accepted == nil && !c.mayAccept(m)
}

// repeat sends again what may have been lost.
func (c *Core) repeat() {
	c.probe()
	for _, kind := range [...]Kind{ViewChange, Propose, Prepare, Commit} {
		c.broadcast(kind)
	}
}
