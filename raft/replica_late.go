package raft

import (
	"log/slog"
	"time"

	"github.com/parley-go/parley/raft/core"
	"github.com/parley-go/parley/raft/internal/peer"
)

// isLateLeader reports whether this node leads, and commits far too late or not at all. The caller
// holds mu.
func (r *replica) isLateLeader() bool {
	return r.core.Role() == core.Leader && r.core.StuckReason() != ""
}

// isLateNow is like isLateLeader, for a caller that does not hold mu.
func (r *replica) isLateNow() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.isLateLeader()
}

// successorTimeout returns the time that a successor has for its report. The request of a late leader
// may wait behind entries.
func (r *replica) successorTimeout() time.Duration {
	if r.isLateNow() {
		return minTrialPause * r.config.Election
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

// replaceLateLeader hands over on trial if this leader is late and its callers give up. A bulk load
// keeps its leader, because it might fail under another one. So does a cancelled one, which may be
// restarted. The caller holds mu.
func (r *replica) replaceLateLeader(now time.Duration) {
	late := r.isLateLeader()
	if late {
		r.lateTerm = r.core.Term()
	} else if r.core.Role() == core.Leader {
		r.lateTerm = 0
	}
	r.bulkLoad = late && (r.bulkLoad || r.patientBytes.Load() > minJudgedBytes)
	mayHandOver := late && r.core.Transferee() == "" && !r.core.MembershipChanging() && !r.bulkLoad
	failing := mayHandOver && r.callersHaveGivenUp()
	if r.trials.observe(now, r.config.Election, failing) {
		reason := r.core.StuckReason()
		r.workers.Go(func() { r.handOverOnTrial(reason) })
	}
}

// minJudgedBytes keeps a few small commands of an impatient caller from speaking for a whole backlog.
const minJudgedBytes = 128 << 10

// callersHaveGivenUp reports whether no caller waits for most bytes of the commands that are committed
// next. It judges each start of the backlog from minJudgedBytes to maxAppendBytes, because callers that
// have given up put new commands at its end. The caller holds mu.
func (r *replica) callersHaveGivenUp() bool {
	total, abandoned := 0, 0
	for index, isAbandoned := range r.waiters.Proposed(r.core.Term(), r.core.CommitIndex()) {
		size := sizeOfEntries(r.core, index-1, index)
		total += size
		if isAbandoned {
			abandoned += size
		}
		if total >= maxAppendBytes || total >= minJudgedBytes && abandoned > total/2 {
			break
		}
	}
	return abandoned > total/2
}

// handOverOnTrial gives the leadership to a voter whose storage and state machine keep up.
func (r *replica) handOverOnTrial(reason string) {
	err := r.onStall(r.requestContext, func(report peer.Report) bool {
		return report.Flags == 0 && max(report.SaveAge, report.ApplyAge) < r.config.Election && r.isLateNow()
	})
	if err == nil {
		r.logUnlessClosed(slog.LevelWarn, "another node takes over on trial", slog.String("reason", reason))
	}
}
