package model

import (
	"cmp"
	"slices"

	"github.com/parley-go/parley/raft/core"
)

// A stepKind is an action of the model. promela/follow.pml has the same letters.
type stepKind byte

const (
	campaigns      stepKind = 'C'
	votes          stepKind = 'V'
	wins           stepKind = 'W'
	proposes       stepKind = 'P'
	registers      stepKind = 'R' // the disk of the step is the registered one
	beginsChange   stepKind = 'J'
	finishesChange stepKind = 'F'
	saves          stepKind = 'S' // the argument is the index of the entry
	dropsLog       stepKind = 'D'
	reloadsLog     stepKind = 'O'
	commits        stepKind = 'M' // the argument is the leader's commit index
	learnsCommit   stepKind = 'K' // the argument is the commit index of another node
	losesDisk      stepKind = 'L'

	// A vote is recorded when it is asked for. It remains only if this step follows, which the model does not get.
	sendsVote stepKind = '-'
)

// An election is a term and the disk of a candidate.
type election struct{ term, disk uint64 }

// A step is something that a disk has done.
type step struct {
	kind     stepKind
	disk     uint64
	of       election // only the steps of an election use its disk
	argument uint64
	unsaved  *node // a crash of this node undoes the step
	inBatch  bool  // the running batch of that node saves it
}

// A recorder calls the Cores of a group, and records what they do as steps of the model. It sees
// only what a driver sees.
type recorder struct {
	*group
	shape    shape
	steps    []step
	won      []election
	founders map[election][]core.Disk // the first registries
	appended map[uint64]int           // the number of entries, by term
	atBound  bool                     // the model has no room for the next step
	failure  error                    // of a Core that has stopped
}

func newRecorder(g *group, s shape) *recorder {
	g.slowSave = true
	return &recorder{group: g, shape: s, founders: map[election][]core.Disk{}, appended: map[uint64]int{}}
}

func (n *node) election() election { return election{n.Term(), n.config.Disk} }

func (r *recorder) add(s step) {
	if !r.atBound {
		r.steps = append(r.steps, s)
	}
}

// addFinal adds a step that a crash does not undo, because other nodes may have seen it.
func (r *recorder) addFinal(n *node, kind stepKind, argument uint64) {
	r.add(step{kind: kind, disk: n.config.Disk, of: n.election(), argument: argument})
}

func (r *recorder) addUnsaved(n *node, kind stepKind, argument uint64) {
	r.add(step{kind: kind, disk: n.config.Disk, of: n.election(), argument: argument, unsaved: n})
}

func (r *recorder) receive(m core.Message) {
	n := r.nodes[m.To]
	r.observe(n, func() {
		n.Step(n.now, &m)
		if m.Kind == core.MsgVote && m.Term == n.Term() && (m.ToDisk == 0 || m.ToDisk == n.config.Disk) {
			r.add(step{kind: votes, disk: n.config.Disk, of: election{m.Term, m.Disk}})
		}
	})
}

func (r *recorder) finishSave(n *node) {
	for i := range r.steps {
		if s := &r.steps[i]; s.unsaved == n && s.inBatch {
			s.unsaved = nil
		}
	}
	r.observe(n, n.save)
}

func (r *recorder) crash(n *node) {
	r.steps = slices.DeleteFunc(r.steps, func(s step) bool { return s.unsaved == n })
	r.start(n)
	if n.LastIndex() > 0 && r.hasDroppedLog(n) {
		r.addFinal(n, reloadsLog, 0)
	}
}

// hasDroppedLog reports whether the last recorded change of the node's log has dropped it.
func (r *recorder) hasDroppedLog(n *node) bool {
	for _, s := range slices.Backward(r.steps) {
		if s.disk == n.config.Disk && (s.kind == saves || s.kind == dropsLog || s.kind == reloadsLog) {
			return s.kind == dropsLog
		}
	}
	return false
}

func (r *recorder) loseDisk(n *node) {
	r.crash(n)
	r.addFinal(n, losesDisk, 0)
	r.startEmpty(n.config.ID, nil)
}

// observe calls a method of a node, and records the steps that its changes and messages show.
func (r *recorder) observe(n *node, call func()) {
	role, term, commit, log := n.Role(), n.Term(), n.CommitIndex(), n.log()
	call()
	if n.Failure != nil {
		r.failure = n.Failure
		return
	}
	r.recordElection(n, role, term)
	r.recordLog(n, log)
	switch {
	case n.CommitIndex() <= commit:
	case role == core.Leader && n.Term() == term: // a leader that has removed itself is a follower by now
		r.addFinal(n, commits, n.CommitIndex())
	default:
		r.addUnsaved(n, learnsCommit, n.CommitIndex())
	}
	if n.batch == nil && n.HasBatch() {
		for i := range r.steps {
			if s := &r.steps[i]; s.unsaved == n {
				s.inBatch = true
			}
		}
	}
	r.flush(n)
}

func (r *recorder) recordElection(n *node, roleBefore core.Role, termBefore uint64) {
	if n.Role() == core.Candidate && n.Term() > termBefore {
		r.addUnsaved(n, campaigns, 0)
	}
	for _, m := range n.Messages {
		if m.Kind == core.MsgVoteReply && !m.Reject {
			r.add(step{kind: sendsVote, disk: n.config.Disk, of: election{m.Term, m.ToDisk}})
		}
	}
	if n.Role() != core.Leader || roleBefore == core.Leader {
		return
	}
	if len(r.won) == r.shape.leaders() {
		r.atBound = true
		return
	}
	r.won = append(r.won, n.election())
	r.addFinal(n, wins, 0)
}

func (r *recorder) recordLog(n *node, before []core.Entry) {
	log := n.log()
	if len(log) == 0 && len(before) > 0 {
		// The entries that no batch has taken will never be saved.
		r.steps = slices.DeleteFunc(r.steps, func(s step) bool { return s.kind == saves && s.unsaved == n && !s.inBatch })
		r.addUnsaved(n, dropsLog, 0)
	}
	same := 0
	for same < min(len(before), len(log)) && before[same].Term == log[same].Term {
		same++
	}
	for _, e := range log[same:] {
		if n.Role() == core.Leader {
			r.recordAppend(n, e)
		}
		r.addUnsaved(n, saves, e.Index)
	}
}

// recordAppend records an entry that a leader has written.
func (r *recorder) recordAppend(n *node, e core.Entry) {
	r.appended[e.Term]++
	if r.appended[e.Term] > r.shape.entriesPerLeader() {
		r.atBound = true
	}
	before, after := n.SnapshotInfo(e.Index-1), n.SnapshotInfo(e.Index)
	newDisk := slices.IndexFunc(after.Registry.Disks, func(d core.Disk) bool { return !slices.Contains(before.Registry.Disks, d) })
	switch {
	case e.Index == 1: // the model appends it with the victory
		r.founders[n.election()] = after.Registry.Disks
	case e.Kind == core.EntryMembership && len(after.Membership.Outgoing) > 0:
		r.addFinal(n, beginsChange, 0)
	case e.Kind == core.EntryMembership:
		// The same call may have committed the joint membership, which has to come first.
		joint := slices.IndexFunc(n.log(), func(e core.Entry) bool { return e.Kind == core.EntryMembership })
		r.addFinal(n, commits, min(uint64(joint+1), n.CommitIndex()))
		r.addFinal(n, finishesChange, 0)
	case newDisk >= 0:
		r.add(step{kind: registers, disk: after.Registry.Disks[newDisk].ID, of: n.election()})
	default:
		r.addFinal(n, proposes, 0)
	}
}

// A modelStep is a step with the numbers of the model, in which disks count from 0.
type modelStep struct {
	kind                   stepKind
	disk, ballot, argument byte
}

// modelSteps leaves out the elections that were not won, and the votes that came too late or were never sent.
func (r *recorder) modelSteps() (steps []modelStep) {
	ballots := slices.SortedFunc(slices.Values(r.won), func(a, b election) int { return cmp.Compare(a.term, b.term) })
	decided := map[election]bool{}
	for i, s := range r.steps {
		// A term without a leader counts as the last earlier one that has had a leader.
		ballot, _ := slices.BinarySearchFunc(ballots, s.of.term+1, func(e election, term uint64) int { return cmp.Compare(e.term, term) })
		next := modelStep{s.kind, byte(s.disk - 1), byte(ballot), byte(s.argument)}
		switch s.kind {
		case sendsVote:
			continue
		case wins:
			decided[s.of] = true
		case campaigns, votes:
			if !slices.Contains(ballots, s.of) || decided[s.of] || slices.Contains(steps, next) {
				continue
			}
			if s.kind == votes && !r.mayHaveCounted(i) {
				continue
			}
		}
		steps = append(steps, next)
	}
	return steps
}

// mayHaveCounted reports whether the vote in a step was sent, and was not too late for a first registry.
func (r *recorder) mayHaveCounted(i int) bool {
	vote, later := r.steps[i], r.steps[i+1:]
	next := slices.IndexFunc(later, func(s step) bool {
		return (s.kind == sendsVote || s.kind == votes) && s.disk == vote.disk && s.of == vote.of
	})
	if next < 0 || later[next].kind != sendsVote {
		return false
	}
	founders, isFirst := r.founders[vote.of]
	return !isFirst || slices.ContainsFunc(founders, func(d core.Disk) bool { return d.ID == vote.disk })
}
