package core

import "slices"

// With simPlan.shiftingMinority, a minority is cut off for most of a run, and its nodes change one at
// a time. So logs stay different for several terms, and nodes with such logs ask each other for votes.

// shiftMinority cuts off the leader or any other node, at random times. If the majority has no leader,
// it waits, and sometimes ends the partition, because an election may need more nodes.
func (w *simWorld) shiftMinority() {
	w.scheduleFault(w.randomDuration(0.3), func() {
		switch l := w.leader(); {
		case w.loop.Now() < w.lastCutOff+w.plan.election*3/2:
			// Both sides get the time to campaign.
		case l == nil || slices.Contains(w.minority, l):
			if w.chance(0.05) {
				w.minority = nil
				w.separateMinority()
			}
		case w.chance(0.6):
			w.cutOff(l)
		default:
			w.cutOff(w.anyNode())
		}
		w.shiftMinority()
	})
}

// maybeCutOff is called in states that are too short for a fault at a random time: when a node has
// just been elected, or is partly caught up.
func (w *simWorld) maybeCutOff(n *simNode) {
	if w.plan.shiftingMinority && w.history.hasCommitted() && w.chance(0.5) {
		w.scheduleFault(0, func() { w.cutOff(n) })
	}
}

// isPartlyCaughtUp reports whether a follower knows that an entry is committed, but has no entry yet
// of the later term that has committed it.
func (n *simNode) isPartlyCaughtUp() bool {
	return n.core.leader != "" && n.core.log.lastTerm() < n.w.history.entries.at(n.commit).leaderTerm
}

// cutOff moves a node to the minority. If that is full, one of its nodes returns. Mostly it is the
// latest one, so that the others miss several terms.
func (w *simWorld) cutOff(n *simNode) {
	if slices.Contains(w.minority, n) {
		return
	}
	if size := len(w.minority); size == (w.plan.voters-1)/2 {
		returns := size - 1
		if w.chance(0.2) {
			returns = w.rng.IntN(size)
		}
		w.minority = slices.Delete(w.minority, returns, returns+1)
	}
	w.minority, w.lastCutOff = append(w.minority, n), w.loop.Now()
	w.separateMinority()
}

func (w *simWorld) separateMinority() {
	var minority, majority []int
	for _, m := range w.nodes {
		if slices.Contains(w.minority, m) {
			minority = append(minority, m.id)
		} else {
			majority = append(majority, m.id)
		}
	}
	w.logf("partition %v %v", minority, majority)
	if err := w.loop.Partition(minority, majority); err != nil {
		panic(err)
	}
}
