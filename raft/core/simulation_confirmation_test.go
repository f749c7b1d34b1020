package core

import (
	"slices"
	"time"
)

func isConfirmation(m *Message) bool { return m.Kind == MsgConfirm || m.Kind == MsgConfirmReply }

// transmit gives a message to the network. On a congested node, only confirmations leave at once.
func (n *simNode) transmit(m *Message) {
	if n.congested && !isConfirmation(m) {
		n.queued = append(n.queued, *m)
		return
	}
	n.w.loop.Send(n.id, n.w.byName(m.To).id, 100+SizeOf(m.Entries), simItem{m: n.w.copyMessage(m)})
}

// endCongestion sends the messages that have waited.
func (n *simNode) endCongestion() {
	n.congested = false
	for i := range n.queued {
		n.transmit(&n.queued[i])
	}
	n.queued = n.queued[:0]
}

// receiveConfirmation ignores the message on a node without confirmations.
func (n *simNode) receiveConfirmation(m *Message) {
	if !n.config.Confirmations {
		return
	}
	c := n.core
	contact, term, leader, commit := c.LastContact(), c.term, c.leader, c.commitIndex
	c.Step(n.now(), m)
	if m.Force && c.term > term {
		n.w.coverage.forcedTransfers++
		term, leader = term+1, ""
	}
	if c.LastContact() != contact || c.term != term || c.leader != leader || c.commitIndex != commit {
		n.w.fail("a confirmation brings no data", "%s: %v", n.name, &simMessage{m})
	}
	n.w.coverage.confirmedReads += len(c.Reads)
	if m.Kind == MsgConfirm && len(c.Messages) > 0 && c.Messages[0].Kind == MsgConfirmReply {
		n.noVoteBefore = n.now() + n.config.Election
	}
	n.flush()
}

// checkNewVote checks that a node keeps the promise of its last confirmation, on which a lease may depend.
func (n *simNode) checkNewVote(request *Message) {
	if !request.Force && n.now() < n.noVoteBefore {
		n.w.fail("no vote soon after a confirmation", "%s grants %v", n.name, &simMessage{request})
	}
}

// congest lets the messages of a node wait. With some luck, a leader also loses one follower, which then
// asks for votes or takes over while the reads of the leader depend on confirmations.
func (w *simWorld) congest(n, other *simNode) {
	d := w.randomDuration(2)
	w.logf("%s is congested for %v", n.name, d)
	transfers := n.isLeader() && w.chance(0.3)
	if transfers {
		w.transferTo(n, other)
	}
	w.faultFor(d, func() { n.congested = true }, n.endCongestion)
	if !transfers && w.chance(0.7) {
		w.faultFor(d, func() { w.loop.Cut(n.id, other.id) }, func() { w.loop.Mend(n.id, other.id) })
	}
	if w.chance(0.8) {
		w.faultFor(d, func() { w.loop.Cut(other.id, n.id) }, func() { w.loop.Mend(other.id, n.id) })
	}
	w.scheduleFault(w.plan.election, func() { w.keepReading(n) })
}

// checkCongestion checks that a leader whose entries do not arrive stays for five election timeouts,
// and is gone after eight.
func (w *simWorld) checkCongestion() {
	l := w.leader()
	isOld := func(n *simNode) bool { return !n.config.Confirmations }
	if l == nil || len(l.core.Membership().Voters) < 3 || slices.ContainsFunc(w.nodes, isOld) {
		return
	}
	began, term := w.loop.Now(), l.core.term
	leadsAfter := func(elections time.Duration) bool {
		w.runUntil(began + elections*w.plan.election)
		return l.isLeader() && l.core.term == term && w.leader() == l
	}
	l.congested = true
	_ = l.propose(1)
	if !leadsAfter(5) {
		w.fail("a congested leader remains the leader", "%s of term %d; %s", l.name, term, w.describe())
	}
	if w.chance(0.5) {
		w.forceTransfer(l)
	}
	if leadsAfter(8) {
		w.fail("a stuck leader is replaced", "%s of term %d; %s", l.name, term, w.describe())
	}
	l.endCongestion()
	w.waitFor("the members have the same log after a congestion", w.haveSameLog)
}

// forceTransfer lets a late leader hand over. From then on it hears nothing for an election timeout, and
// is asked for reads.
func (w *simWorld) forceTransfer(l *simNode) {
	voters := slices.DeleteFunc(slices.Clone(l.core.Membership().Voters), func(name string) bool { return name == l.name })
	w.transferTo(l, w.byName(voters[w.rng.IntN(len(voters))]))
	for l.isLeader() && l.core.Transferee() != "" && !l.core.leaderState.forcedTransfer {
		w.runUntil(w.loop.Now() + w.plan.election/1000)
	}
	w.eachOther(l, func(m *simNode) { w.loop.Cut(m.id, l.id) })
	w.after(w.plan.election, func() { w.eachOther(l, func(m *simNode) { w.loop.Mend(m.id, l.id) }) })
	w.keepReading(l)
}
