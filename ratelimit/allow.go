package ratelimit

import "math"

// Allow usually takes its token with one compare-and-swap. All other methods hold the lock, and
// first move the state of the bucket back under it.

// lockedTAT is so late that a bucket with this TAT has no token at any time.
const lockedTAT = math.MaxInt64 / 2

// Allow takes one token and reports whether there was one. It never blocks.
func (l *Limiter) Allow() bool {
	now := l.clock.now()
	if now < l.emptyUntil.Load() {
		return false // without the lock, so that an overloaded service denies events quickly
	}
	if b := l.unlocked.Load(); b != nil && b.takeUnlocked(now) {
		return true
	}
	return l.allowWithLock(now)
}

// takeUnlocked takes one token. If it returns false, the caller has to ask again with the lock.
func (b *bucket) takeUnlocked(now int64) bool {
	elapsed := now - b.origin
	if elapsed < 0 || elapsed > b.maxElapsed {
		return false
	}
	for tick := elapsed * b.ticksPerNano; ; {
		old := b.unlockedTAT.Load()
		tat := max(old, tick) + b.ticksPerToken
		if tat-tick > b.ticksPerBurst {
			return false
		}
		if b.unlockedTAT.CompareAndSwap(old, tat) {
			return true
		}
	}
}

// allowWithLock also lets the next calls go without the lock, if the bucket has another token,
// does not warm up, and has seen no later time.
func (l *Limiter) allowWithLock(now int64) bool {
	l.lock()
	defer l.mu.Unlock()
	a := l.takeLocked(now, 1)
	switch b := a.bucket; {
	case a.outcome == denied:
		l.emptyUntil.Store(b.timeAt(a.newTAT - b.ticksPerBurst))
	case a.outcome == taken && b.ramp == nil && l.latest == now && b.wait(&a)+b.ticksPerToken <= 0:
		b.unlockedTAT.Store(b.tat)
		l.unlocked.Store(b)
	}
	return a.allowed()
}

// lock locks mu, and brings the bucket and the latest time up to date with the calls of Allow.
func (l *Limiter) lock() {
	l.mu.Lock()
	b := l.unlocked.Load()
	if b == nil {
		return
	}
	l.unlocked.Store(nil)
	if tat := b.unlockedTAT.Swap(lockedTAT); tat != b.tat {
		// The time of the last event is not stored. Neither of these two times is before it.
		l.latest = max(l.latest, min(l.clock.now(), b.timeAt(tat-b.ticksPerToken)))
		b.tat = tat
	}
}
