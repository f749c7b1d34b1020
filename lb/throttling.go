package lb

import "sync/atomic"

// throttling makes LeastConnections and PowerOfTwo avoid a backend that answers 429. Such a
// backend has no calls in flight, and would otherwise attract them.
type throttling struct {
	consecutive atomic.Int64 // throttled calls since the last success
	avoidUntil  atomic.Int64 // on the balancer's clock; 0 if the backend is not avoided
}

const (
	// The time is short at first, because a single 429 may be meant for a single user.
	firstAvoidance    = 1e6 // ns
	maxAvoidDoublings = 10  // about a second
	avoidedLoad       = 1e9 // more than any real load
)

// active reports whether the backend has answered 429 since its last success.
func (t *throttling) active() bool { return t.avoidUntil.Load() != 0 }

func (t *throttling) record(b *Balancer, o outcome) {
	if o == throttled {
		doublings := min(t.consecutive.Add(1)-1, maxAvoidDoublings)
		t.avoidUntil.Store(b.now() + int64(firstAvoidance)<<doublings)
	} else if o == success {
		t.consecutive.Store(0)
		t.avoidUntil.Store(0)
	}
}

// extraLoad returns what to add to the load of a backend that is avoided.
func (be *backend) extraLoad() float64 {
	if until := be.throttling.avoidUntil.Load(); until != 0 && be.balancer.now() < until {
		return avoidedLoad
	}
	return 0
}
