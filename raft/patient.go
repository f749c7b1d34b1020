package raft

import (
	"context"
	"sync/atomic"
	"time"
)

// patientCalls counts the commands of a leader's own callers that may wait longer than a forwarded
// command. Under another leader they could fail, so they prevent a trial. It is safe for concurrent use.
type patientCalls struct {
	late    atomic.Bool  // of the leader
	gaveUp  atomic.Bool  // since the last result
	waiting atomic.Int64 // bytes
	givenUp atomic.Int64 // bytes since the last result, of commands that began after a caller gave up
}

// isPatient reports whether ctx lets a call wait for more than d.
func isPatient(ctx context.Context, d time.Duration) bool {
	deadline, ok := ctx.Deadline()
	return !ok || time.Until(deadline) > d
}

func (p *patientCalls) setLate(late bool) {
	p.late.Store(late)
	if !late {
		p.gaveUp.Store(false)
		p.givenUp.Store(0)
	}
}

// begin counts a command. Pass its result to end.
func (p *patientCalls) begin(bytes int) (isRetry bool) {
	p.waiting.Add(int64(bytes))
	return p.gaveUp.Load()
}

func (p *patientCalls) end(ctx context.Context, bytes int, isRetry bool, err error) {
	p.waiting.Add(-int64(bytes))
	switch {
	case err == nil && p.late.Load():
		p.gaveUp.Store(false)
		p.givenUp.Store(0)
	case isRetry && ctx.Err() != nil:
		p.givenUp.Add(int64(bytes))
	case ctx.Err() != nil && p.late.Load():
		p.gaveUp.Store(true)
	}
}

// needThisLeader reports whether the callers have a load waiting, and have given up on less than that.
func (p *patientCalls) needThisLeader() bool {
	return p.waiting.Load() > max(minJudgedBytes, p.givenUp.Load())
}
