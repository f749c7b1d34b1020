package ratelimit

import (
	"context"
	"time"

	"github.com/parley-go/parley/internal/overload"
	"github.com/parley-go/parley/internal/wait"
)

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

// recordQueued tells the rule that a caller has joined the queue.
func (q *waitQueue) recordQueued(c overload.Call) {
	if q.overload != nil {
		q.overload.Queued(c)
	}
}

// shed returns a waiter for refuseLater, because a worker that is refused at once would fail all its
// remaining jobs in a moment. It returns the refusal itself if maxDelayed callers are delayed already,
// unless that is 0. It also does so if the wait exceeds a timeout that the context does not report as
// its deadline, so that both kinds of timeouts are treated alike.
func (q *waitQueue) shed(c overload.Call, tokens, maxDelayed int) (*waiter, error) {
	if c.Wait > c.Timeout || maxDelayed > 0 && q.delayed >= maxDelayed {
		return nil, newShedError(c.Wait)
	}
	q.delayed++
	return &waiter{tokens: tokens, refuseAfter: max(1, c.Timeout/2)}, nil
}

// refuseLater blocks until a shed caller is due for its refusal, or until ctx ends.
func (l *Limiter) refuseLater(ctx context.Context, w *waiter) error {
	isDue := wait.Slept(ctx, w.refuseAfter)
	retryAfter := l.endDelay(w)
	if !isDue {
		return waitEnded(ctx, retryAfter)
	}
	return newShedError(retryAfter)
}

// endDelay returns how long a new waiter for the same tokens would wait. That is at least 1 ns, because
// package retry does not repeat a rejected call whose error names no wait.
func (l *Limiter) endDelay(w *waiter) (retryAfter time.Duration) {
	l.lock()
	defer l.mu.Unlock()
	l.waiters.delayed--
	b := l.bucket
	a := b.attempt(b.tat, b.tickAt(l.clock.now()), w.tokens)
	if a.outcome != denied {
		return 1
	}
	return max(1, b.decision(&a).RetryAfter)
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
