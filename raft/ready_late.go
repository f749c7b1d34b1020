package raft

import (
	"context"
	"errors"
	"sync"
	"time"
)

// A load balancer gives its probe less time than Health has, so a leader can be too slow for the one and
// fast enough for the other. The node therefore remembers the probes that have timed out, for Health.

// These times follow from the periods of load balancers, which are up to 30 s, and not from Config.Election.
const (
	minLateProbes = 3                // fewer are no lasting fault
	minLateSpan   = 10 * time.Second // from the first to the last, so that one short stall does not count
	maxLateGap    = 2 * time.Minute  // between two of them; some probes pass if the delay varies
)

// lateProbes is the latest series of probes that have timed out under one leader. It is safe for concurrent use.
type lateProbes struct {
	mu     sync.Mutex
	series lateSeries
}

type lateSeries struct {
	leader      string
	count       int
	first, last time.Duration // on the clock of the host
	timeout     time.Duration // the shortest that one of the probes has had
}

func (s lateSeries) goesOn(leader string, now time.Duration) bool {
	return s.count > 0 && s.leader == leader && now-s.last <= maxLateGap
}

func (p *lateProbes) add(leader string, now, timeout time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := &p.series
	if !s.goesOn(leader, now) {
		*s = lateSeries{leader: leader, first: now, timeout: timeout}
	}
	s.count++
	s.last = now
	s.timeout = min(s.timeout, timeout)
}

// keepFailing reports whether probes keep timing out under this leader, and how much time they have.
func (p *lateProbes) keepFailing(leader string, now time.Duration) (timeout time.Duration, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.series
	return s.timeout, s.goesOn(leader, now) && s.count >= minLateProbes && s.last-s.first >= minLateSpan
}

// runProbe runs a check within the limit of a probe, and remembers if it times out on a follower.
func (n *Node) runProbe(ctx context.Context, check func(context.Context) error) error {
	ctx, cancel := n.limitProbe(ctx)
	defer cancel()
	deadline, _ := ctx.Deadline()
	timeout := time.Until(deadline)
	err := check(ctx)
	hadTime := timeout >= min(n.config.Election, DefaultElection)/2 // a healthy round trip may take that long
	if !hadTime || !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	if leader := n.local.view().leader; leader != "" && leader != n.name && !n.local.waitsForOwnWork() {
		n.lateProbes.add(leader, n.host.now(), timeout)
	}
	return err
}

// waitsForOwnWork reports whether the storage or the state machine of this node is behind.
func (r *replica) waitsForOwnWork() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	w := &r.watchdog
	return max(w.storage.age, w.machine.age, w.lag.age) >= w.limit
}
