package model

import (
	"math/rand/v2"
	"slices"

	"github.com/parley-go/parley/raft/core"
)

const (
	eventsPerRun    = 3000
	lostDisksPerRun = 3
)

// A randomRun takes a group through slow saves, crashes, partitions, late and repeated messages,
// transfers, lost disks, and one change of the voters.
type randomRun struct {
	*recorder
	random *rand.Rand
	cutOff map[string]bool // these nodes reach only each other
}

// run ends early if the run has reached a bound of the model, or if a Core has stopped.
func (r *randomRun) run() {
	for range eventsPerRun {
		if r.atBound || r.failure != nil {
			return
		}
		r.drawEvent(r.nodes[r.drawName()])
	}
}

func (r *randomRun) drawName() string { return r.names[r.random.IntN(len(r.names))] }

// drawEvent lets one thing happen. Without a message to deliver, saves become more likely.
func (r *randomRun) drawEvent(n *node) {
	isLeader := n.Role() == core.Leader
	switch x := r.random.IntN(1000); {
	case x < 560 && len(r.inTransit) > 0:
		r.deliverOne()
	case x < 900 && n.batch != nil:
		r.finishSave(n)
	case x < 800:
	case x < 900:
		if isLeader && !slices.Equal(n.Membership().Voters, letters(r.shape.newVoters)) {
			r.observe(n, func() { _, _ = n.Reconfigure(n.now, core.Membership{Voters: letters(r.shape.newVoters)}) })
		}
	case x < 915, x < 965 && isLeader:
		r.observe(n, n.tick)
	case x < 965:
	case x < 975:
		if r.appended[n.Term()] < 2 { // leaves room for registries and memberships
			r.observe(n, func() { _, _ = n.Propose(n.now, []core.Entry{{}}) })
		}
	case x < 985:
		r.silence(n.config.ID)
	case x < 988:
		r.observe(n, func() { _ = n.TransferLeadership(n.now, r.drawName()) })
	case x < 991:
		for _, name := range r.names {
			r.cutOff[name] = r.random.IntN(3) == 0
		}
	case x < 993:
		clear(r.cutOff)
	case x < 997:
		r.crash(n)
	default:
		r.maybeLoseDisk()
	}
}

// deliverOne takes one of the oldest messages. A partition loses it, or delays it.
func (r *randomRun) deliverOne() {
	i := r.random.IntN(min(len(r.inTransit), 1+r.random.IntN(8)))
	m := r.inTransit[i]
	if comesAgain := r.random.IntN(28) == 0; !comesAgain {
		r.inTransit = slices.Delete(r.inTransit, i, i+1)
	}
	switch {
	case r.cutOff[m.From] == r.cutOff[m.To]:
		r.receive(m)
	case r.random.IntN(2) == 0:
		r.inTransit = append(r.inTransit, m)
	}
}

// maybeLoseDisk replaces the disks of a, b and c in turn, under the rules 1 to 3 for lost disks.
func (r *randomRun) maybeLoseDisk() {
	losses := int(r.lastDisk) - len(r.names)
	if losses == lostDisksPerRun {
		return
	}
	if losses > 0 {
		previous := r.nodes[r.names[losses-1]]
		if !previous.Registered() || previous.CommitIndex() == 0 || previous.SavedIndex() < previous.CommitIndex() {
			return
		}
		if len(r.shape.oldVoters)%2 == 0 || len(r.shape.newVoters)%2 == 0 {
			r.crashFormerLeaders()
		}
	}
	r.loseDisk(r.nodes[r.names[losses]])
}

func (r *randomRun) crashFormerLeaders() {
	for _, name := range r.names {
		n := r.nodes[name]
		if n.Role() == core.Leader && slices.ContainsFunc(r.won, func(e election) bool { return e.term > n.Term() }) {
			r.crash(n)
		}
	}
}
