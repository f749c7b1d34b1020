package jetstream

// Every message of a group passes through its owner. So an owner that is far from the servers, or
// overloaded, slows all consumers although it answers. This file replaces such an owner.

import (
	"context"
	"fmt"
	"time"
)

const (
	speedCheckInterval = time.Second

	// A ping is slow if it takes slowPingFactor times as long as a request to the group's stream,
	// plus slowPingMargin.
	slowPingFactor = 5
	slowPingMargin = 20 * time.Millisecond

	// How many slow pings in a row replace an owner. The number doubles with each replacement, so
	// that processes do not keep taking turns if the work of an owner overloads each of them.
	minSlowPings = 5
	maxSlowPings = 320
)

// A patience counts the slow pings of one owner after another.
type patience struct {
	owner     uint64
	slowPings int // in a row
	limit     int
}

// watch sets the owner. The limit doubles whichever process has replaced a slow owner. Otherwise
// each process of a group would take its own turns.
func (p *patience) watch(owner uint64) {
	if owner == p.owner {
		return
	}
	if p.slowPings > 0 {
		p.limit = min(2*p.limit, maxSlowPings)
	}
	p.owner, p.slowPings = owner, 0
}

// count adds a ping, and reports whether the owner should be replaced.
func (p *patience) count(slow bool) (replace bool) {
	if !slow {
		p.slowPings = 0
		return false
	}
	p.slowPings++
	return p.slowPings >= p.limit
}

// replaceSlowOwners checks the owner of the group until ctx ends. If the owner is slow, the next
// request of the member takes over.
func (m *member) replaceSlowOwners(ctx context.Context) {
	p := patience{limit: minSlowPings}
	for m.broker.checkRunning(ctx) == nil {
		m.broker.sleep(ctx, speedCheckInterval, nil)
		p.watch(m.remoteOwner.Load())
		if p.owner == 0 {
			continue
		}
		reason, slow := m.isSlow(ctx, p.owner)
		replace := p.count(slow)
		if replace {
			m.gone.Store(&formerOwner{id: p.owner, reason: reason, isSlow: true})
		}
	}
}

// isSlow compares a ping of an owner with a request to the leader of the group's stream. The
// nearest server would be no measure, because a new owner must reach that leader too. The request
// starts while a late ping is still under way, so that a full link of this process delays both.
func (m *member) isSlow(ctx context.Context, id uint64) (reason string, slow bool) {
	var own time.Duration
	ownResult := make(chan error, 1)
	start := time.Now()
	late := time.AfterFunc(slowPingMargin, func() {
		_, err := m.reload(ctx)
		own = time.Since(start) - slowPingMargin
		ownResult <- err
	})
	_, pingErr := m.send(ctx, id, &request{op: opPing}, maxPingInterval)
	ping := time.Since(start)
	if late.Stop() {
		return "", false
	}
	ownErr := <-ownResult
	if pingErr != nil || ownErr != nil { // callRemote notices a silent owner
		return "", false
	}
	reason = fmt.Sprintf("the owner is slow: it answers in %v, and the stream in %v", ping, own)
	return reason, ping >= slowPingFactor*own+slowPingMargin
}
