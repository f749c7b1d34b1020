package raft

import (
	"context"
	"sync"
	"time"
)

// roundTripSamples is how many round trips to a member must be short. One says little if the delay varies.
const roundTripSamples = 4

// startSlowChecks times the round trips to the other members, if the probes of this node keep timing out.
// The result stop ends the checks, so they never delay Health. It returns MemberHealth.Slow by name, and may
// be called again.
func (n *Node) startSlowChecks(ctx context.Context, m Membership) (stop func() map[string]bool) {
	timeout, ok := n.lateProbes.keepFailing(n.local.view().leader, n.host.now())
	if !ok {
		return func() map[string]bool { return nil }
	}
	ctx, cancel := context.WithCancel(ctx)
	// The read of a probe takes two round trips. A healthy far group has a third of an election timeout.
	// But no probe can pass if one round trip takes three quarters of its time.
	usual := min(n.config.Election*2/5, timeout*3/4)
	limit := max(timeout/2, usual)
	var mu sync.Mutex
	slow := map[string]bool{}
	var checks sync.WaitGroup
	for _, name := range sortedNames(m.Voters, m.Outgoing, m.Learners) {
		if name == n.name {
			continue
		}
		checks.Go(func() {
			isSlow := n.local.answersLate(ctx, name, limit)
			mu.Lock()
			defer mu.Unlock()
			slow[name] = isSlow
		})
	}
	return func() map[string]bool {
		cancel()
		checks.Wait()
		return slow
	}
}

// answersLate reports whether a node answers, but not always within the limit. The first call may have to
// connect, so it counts only if ctx leaves no time for another.
func (r *replica) answersLate(ctx context.Context, name string, limit time.Duration) (late bool) {
	for i := range roundTripSamples {
		began := time.Now()
		_, err := r.askForReport(ctx, r.target(name))
		tookLong := time.Since(began) > limit
		switch {
		case i > 0 && tookLong:
			return true
		case err != nil:
			return late
		}
		late = tookLong
	}
	return false
}
