package raft

import (
	"time"

	"github.com/parley-go/parley/raft/core"
	"github.com/parley-go/parley/raft/internal/peer"
)

// lateReportWait is the number of election timeouts for which a late leader waits for a successor's report.
const lateReportWait = 30

// isLateOrStuckLeader reports whether this node leads, and commits far too late or not at all. The caller
// holds mu.
func (r *replica) isLateOrStuckLeader() bool {
	return r.core.Role() == core.Leader && r.core.StuckReason() != ""
}

// isLateNow is like isLateOrStuckLeader, for a caller that does not hold mu.
func (r *replica) isLateNow() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.isLateOrStuckLeader()
}

// successorTimeout returns the time that a successor has for its report. The request of a late leader
// may wait behind entries.
func (r *replica) successorTimeout() time.Duration {
	if r.isLateNow() {
		return lateReportWait * r.config.Election
	}
	return r.config.Election
}

// wasLateLeader reports whether this node was late at the end of a term that it has led.
func (r *replica) wasLateLeader(term uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lateTerm == term
}

// abandonBacklog ends the waits for the uncommitted commands of a late leader that has handed over and
// stops. It would learn their outcome only after its link has carried all queued entries.
func (r *replica) abandonBacklog() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.lateTerm != 0 && r.core.Role() != core.Leader {
		r.waiters.FailUncommitted(r.core.CommitIndex(), peer.Uncertain(ErrClosed))
	}
}

// recordLateness updates lateTerm. The caller holds mu.
func (r *replica) recordLateness() {
	if r.isLateOrStuckLeader() {
		r.lateTerm = r.core.Term()
	} else if r.core.Role() == core.Leader {
		r.lateTerm = 0
	}
}
