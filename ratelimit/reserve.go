package ratelimit

import "time"

// A Reservation holds tokens for an event that may happen after a delay. The caller
// waits for Delay before it acts, or calls Cancel. All methods are safe for
// concurrent use.
type Reservation struct {
	limiter  *Limiter
	attempt  attempt
	at       int64 // the time on the Limiter's clock at which the event may happen
	ok       bool
	canceled bool // guarded by Limiter.mu
}

// Reserve reserves one token, which may be one that comes back later. It never
// blocks.
func (l *Limiter) Reserve() *Reservation { return l.reserve(l.clock.now(), 1) }

// ReserveN reserves n tokens at the time now. It never blocks. The Reservation is not
// OK if n is more than the burst, or if the delay would be too long: more than 9
// minutes for limits above a million a second, more than 6 days for others.
func (l *Limiter) ReserveN(now time.Time, n int) *Reservation { return l.reserve(l.clock.at(now), n) }

func (l *Limiter) reserve(now int64, n int) *Reservation {
	l.lock()
	defer l.mu.Unlock()
	a := l.takeLocked(now, n)
	r := &Reservation{limiter: l, attempt: a, at: now, ok: a.allowed()}
	if b := a.bucket; a.outcome == denied && b.wait(&a) <= maxWait {
		b.tat = a.newTAT
		r.attempt.outcome, r.ok = taken, true
		r.at = b.timeAt(a.newTAT - b.ticksPerBurst)
	}
	return r
}

// OK reports whether the tokens are reserved. If not, the event must not happen.
func (r *Reservation) OK() bool { return r.ok }

// Delay returns how long to wait before the event may happen: 0 if it may happen
// now, and Never if the Reservation is not OK.
func (r *Reservation) Delay() time.Duration { return r.delay(r.limiter.clock.now()) }

// DelayFrom is like Delay, but counts from the time now.
func (r *Reservation) DelayFrom(now time.Time) time.Duration {
	return r.delay(r.limiter.clock.at(now))
}

func (r *Reservation) delay(now int64) time.Duration {
	if !r.ok {
		return Never
	}
	return time.Duration(max(0, r.at-now))
}

// Cancel gives the tokens back, because the event will not happen. If no later
// tokens are reserved, other callers can take them at once. Otherwise they are lost,
// because later reservations keep their delays. Cancel does not give back tokens that the
// bucket has already regained since Reserve. Calling Cancel again has no effect.
func (r *Reservation) Cancel() {
	r.limiter.lock()
	defer r.limiter.mu.Unlock()
	r.cancel(r.limiter.clock.now())
}

// CancelAt is like Cancel, at the time now.
func (r *Reservation) CancelAt(now time.Time) {
	r.limiter.lock()
	defer r.limiter.mu.Unlock()
	r.cancel(r.limiter.clock.at(now))
}

// cancel gives the tokens back once. The caller holds Limiter.mu.
func (r *Reservation) cancel(now int64) {
	if r.ok && !r.canceled {
		r.canceled = true
		r.limiter.refundLocked(now, r.attempt)
	}
}

// refund gives back the tokens that an attempt took, as far as that is possible.
func (l *Limiter) refund(now int64, a attempt) {
	l.lock()
	defer l.mu.Unlock()
	l.refundLocked(now, a)
}

// refundLocked is refund for a caller that holds mu.
func (l *Limiter) refundLocked(now int64, a attempt) {
	if a.outcome != taken {
		return
	}
	for a.bucket.next != nil {
		a = a.toNextBucket()
	}
	b := a.bucket
	before, _ := l.handleOutOfOrderTime(now)
	b.tat = b.refund(b.tat, &a, b.tickAt(before))
	l.emptyUntil.Store(0)
}

// toNextBucket converts an attempt to the clock and the rate of a.bucket.next.
func (a *attempt) toNextBucket() attempt {
	b := a.bucket
	ticks := mulDiv(a.ticks(), b.next.ticksPerToken, b.ticksPerToken)
	newTAT := b.tickInNextBucket(a.newTAT)
	return attempt{bucket: b.next, outcome: taken, now: b.tickInNextBucket(a.now), oldTAT: newTAT - ticks, newTAT: newTAT}
}
