package ratelimit

import "github.com/parley-go/parley/internal/overload"

// admits applies the rule for a lasting overload to a caller that would have to wait. isFull says
// that the queue has no room for the caller.
func (q *waitQueue) admits(now int64, c overload.Call, isFull bool) bool {
	if c.WaitsLong() && (isFull || c.Wait > c.Timeout) {
		if q.overload == nil {
			q.overload = new(overload.Rule)
		}
		q.overload.Missed(now, c)
	}
	return q.overload == nil || q.overload.Admits(now, c)
}

// maxKeptOverloads is the number of keys for which a shard keeps the state of the rule.
const maxKeptOverloads = 256

// keptOverloads has the state of the rule for keys without waiters. A short queue is often empty for
// a moment, also under overload.
type keptOverloads[K comparable] map[K]*overload.Rule

// keep stores the state of a key, which may be nil. If there is no room, it drops that of another key.
func (k *keptOverloads[K]) keep(now int64, key K, rule *overload.Rule) {
	if rule == nil || rule.IsIdle(now) {
		return
	}
	if *k == nil {
		*k = keptOverloads[K]{}
	}
	if len(*k) == maxKeptOverloads {
		for other := range *k {
			delete(*k, other)
			break
		}
	}
	(*k)[key] = rule
}

// take removes the state of a key and returns it, or nil.
func (k *keptOverloads[K]) take(key K) *overload.Rule {
	rule := (*k)[key]
	delete(*k, key)
	return rule
}
