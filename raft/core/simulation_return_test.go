package core

import "slices"

// A simWrongStart is a start of a voter with an empty directory, while its real disk still exists.
type simWrongStart struct {
	node        *simNode
	real, wrong *simDisk
}

// scheduleWrongStarts starts voters with wrong directories, and later with their real disks, until the
// chaos ends.
func (w *simWorld) scheduleWrongStarts() {
	w.scheduleFault(w.randomDuration(3), func() {
		w.startWithWrongDisks()
		w.scheduleFault(w.randomDuration(2), func() {
			w.returnRealDisks()
			w.scheduleWrongStarts()
		})
	})
}

// startWithWrongDisks takes the majority from a leader. Either all voters of a majority restart with
// empty disks, or one does so while the others are down.
func (w *simWorld) startWithWrongDisks() {
	l := w.leader()
	if l == nil {
		return
	}
	voters := l.core.Membership().Voters
	var chosen []*simNode
	for _, k := range w.rng.Perm(len(voters))[:len(voters)/2+1] {
		chosen = append(chosen, w.byName(voters[k]))
	}
	if !w.mayStartWithWrongDisk(chosen[0]) {
		return
	}
	all := w.mayStartMajorityWithWrongDisks(l, chosen) && w.chance(0.6)
	for i, n := range chosen {
		if i > 0 && !all {
			w.crashFor(n, w.randomDuration(5))
			continue
		}
		start := simWrongStart{node: n, real: n.disk()}
		w.replaceDisk(n, w.randomDuration(0.1))
		start.wrong = n.disk()
		w.wrongStarts = append(w.wrongStarts, start)
	}
}

// mayStartWithWrongDisk reports whether the disk of a node counts, and the group survives its loss.
func (w *simWorld) mayStartWithWrongDisk(n *simNode) bool {
	return w.history.registry(w.history.entries.last()).disk(n.name) == n.disk().id && w.mayLoseDisk(n)
}

// mayStartMajorityWithWrongDisks reports whether empty disks of these voters can have no part in any
// majority, so that all real disks can return.
func (w *simWorld) mayStartMajorityWithWrongDisks(l *simNode, majority []*simNode) bool {
	if l.core.MembershipChanging() || len(w.possibleMemberships()) > 1 || len(l.core.Membership().Voters)%2 == 0 {
		return false
	}
	for _, n := range w.nodes {
		isOtherLeader := n != l && n.up && n.core.role == Leader
		if isOtherLeader || slices.Contains(majority, n) && !w.mayStartWithWrongDisk(n) {
			return false
		}
	}
	return l.core.term == w.history.lastLeaderTerm && w.startsOnceWithout(majority...)
}

// returnRealDisks gives back each real disk whose successor is in no committed registry.
// A later return could lose a command: docs/known-faults.md#raft-loses-a-command-with-lost-disks
func (w *simWorld) returnRealDisks() {
	for _, start := range w.wrongStarts {
		n := start.node
		hasSuccessor := func(r registryEntry) bool { return r.disk(n.name) == start.wrong.id }
		if n.disk() != start.wrong || slices.ContainsFunc(w.history.registries, hasSuccessor) {
			continue
		}
		w.logf("%s gets its real disk back", n.name)
		w.crashFor(n, w.randomDuration(0.3))
		slices.Reverse(n.disks[len(n.disks)-2:])
		n.wrongDiskTerm = max(n.wrongDiskTerm, start.wrong.hard.Term)
		w.endTermsUpTo(start.wrong.hard.Term)
		for _, other := range w.nodes {
			if other.up && slices.ContainsFunc(other.core.registries, hasSuccessor) {
				w.coverage.returnedDisks++
				break
			}
		}
	}
	w.wrongStarts = nil
}

// endTermsUpTo restarts the leaders and candidates that could still count an answer of a wrong disk.
func (w *simWorld) endTermsUpTo(term uint64) {
	for _, n := range w.nodes {
		if n.up && n.core.term <= term && (n.core.role == Leader || n.core.role == Candidate) {
			n.crash()
			n.restart()
		}
	}
}

// mayHaveWrongDiskAfter reports whether a registry after a committed index can name a wrong disk of n.
func (n *simNode) mayHaveWrongDiskAfter(index uint64) bool {
	return n.wrongDiskTerm != 0 && n.w.history.entries.at(index).term <= n.wrongDiskTerm
}

// checkRegistryHasMajority checks the registry that a leader has just committed. Enough of its own
// disks must have acknowledged it, because only they can commit another one.
func (n *simNode) checkRegistryHasMajority(r *registryEntry, before *Membership) {
	isMajority := func(voters []string) bool {
		count := 0
		for _, name := range voters {
			if disk := r.disk(name); disk == n.disk().id || n.acks[disk] >= r.index {
				count++
			}
		}
		return 2*count >= len(voters)
	}
	if !before.checkQuorums(isMajority) && !n.latestMembership().checkQuorums(isMajority) {
		n.w.fail("a majority counts after its commit", "%s commits the registry %x at %d with the acknowledgements %x", n.name, r.Disks, r.index, n.acks)
	}
}
