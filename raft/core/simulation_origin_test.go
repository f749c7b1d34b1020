package core

import (
	"slices"

	"github.com/parley-go/parley/internal/draw"
)

// A simOrigin is the way in which a group begins.
type simOrigin int

const (
	simEmptyDisks simOrigin = iota // the first members have Config.Voters
	simRecovery                    // one voter has the snapshot of raft.Recover
	simBackup                      // the first members have the snapshot of raft.Restore
)

const simBackupChecksum = 0xbac

// firstState returns the state with which the group begins.
func (p *simPlan) firstState(planned Membership) SnapshotInfo {
	first := SnapshotInfo{Membership: planned}
	if p.grows {
		first.Membership = Membership{Voters: planned.Voters[:1]}
	}
	if p.origin != simEmptyDisks {
		first.Index, first.Term = restoredIndex+100, 3
	}
	if p.origin == simRecovery {
		first.Registry.Group = draw.Key(p.seed, "recovered group")
	}
	return first
}

// prepareFirstStart gives a node the settings and the saved state that the manual asks for.
func (n *simNode) prepareFirstStart() {
	first := n.w.first.Clone()
	if !first.Membership.Contains(n.name) {
		return
	}
	switch n.w.plan.origin {
	case simEmptyDisks:
		n.config.Voters, n.config.Learners = first.Membership.Voters, first.Membership.Learners
	case simBackup:
		n.disk().snap = first
	case simRecovery:
		if n.name == first.Membership.Voters[0] {
			n.disk().snap, n.disk().hard.Term = first, first.Term
		}
	}
}

// grow asks for the planned members until the group has more than one voter, or has them all.
func (w *simWorld) grow() {
	committed := w.history.membership(w.history.entries.last())
	if len(committed.Voters) > 1 || committed.Equal(w.planned) {
		return
	}
	if l := w.leader(); l != nil {
		w.retryReconfigure(l, w.planned, 1)
	}
	w.scheduleFault(w.plan.heartbeat, w.grow)
}

// startsOnceWithout reports whether the group starts exactly once although nodes lose their disks.
// Before the first commit, another voter must have the first state. Afterwards, the first voters
// that lack its first entry must be too few to elect a first leader, unless there is only one first voter.
// The entry of another first leader does not count, because a node drops it when it hears from the group.
// See docs/known-faults.md#second-cluster.
func (w *simWorld) startsOnceWithout(lost ...*simNode) bool {
	voters := w.first.Membership.Voters
	isLost := func(name string) bool { return slices.Contains(lost, w.byName(name)) }
	if !w.history.hasCommitted() {
		return slices.ContainsFunc(voters, func(name string) bool {
			return !isLost(name) && w.byName(name).disk().snap.Index == w.first.Index
		})
	}
	empty, index := 0, w.first.Index+1
	for _, name := range voters {
		if isLost(name) || !w.byName(name).disk().holds(index, w.history.entries.at(index).term) {
			empty++
		}
	}
	return len(voters) == 1 || empty <= len(voters)-len(voters)/2
}
