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

// replaceSlowOwners checks the owner of the group until ctx ends. If the owner is slow, the next
// request of the member takes over.
func (m *member) replaceSlowOwners(ctx context.Context) {
	var watched uint64
	slowPings, limit := 0, minSlowPings
	for m.broker.checkRunning(ctx) == nil {
		m.broker.sleep(ctx, speedCheckInterval, nil)
		if id := m.remoteOwner.Load(); id != watched {
			if slowPings >= limit {
				limit = min(2*limit, maxSlowPings)
			}
			watched, slowPings = id, 0
		}
		if watched == 0 {
			continue
		}
		reason, slow := m.isSlow(ctx, watched)
		if !slow {
			slowPings = 0
			continue
		}
		slowPings++
		if slowPings >= limit {
			m.gone.Store(&formerOwner{watched, reason})
		}
	}
}

// isSlow compares a ping of an owner with a request to the leader of the group's stream. The
// nearest server would be no measure, because a new owner must reach that leader too.
func (m *member) isSlow(ctx context.Context, id uint64) (reason string, slow bool) {
	start := time.Now()
	_, err := m.send(ctx, id, &request{op: opPing}, maxPingInterval)
	ping := time.Since(start)
	if err != nil || ping < slowPingMargin { // callRemote notices a silent owner
		return "", false
	}
	start = time.Now()
	_, err = m.reload(ctx)
	own := time.Since(start)
	if err != nil || ping < slowPingFactor*own+slowPingMargin {
		return "", false
	}
	return fmt.Sprintf("the owner is slow: it answers in %v, and the stream in %v", ping, own), true
}
