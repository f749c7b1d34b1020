package ratelimit

import (
	"sync"
	"sync/atomic"
	"time"
)

// A Limiter is a token bucket. The bucket holds up to burst tokens, an event takes
// one, and tokens come back evenly at the limit. So in any time t, at most
// burst + limit*t events happen. This holds for any number of goroutines, and after a
// change of the limit. Make a Limiter with New or NewWarm. All methods are safe for
// concurrent use, and there is nothing to close.
//
// Call Allow to deny the events above the limit, Wait to delay them, or Reserve
// to learn when the next event may happen. The methods can be combined: Allow never
// takes a token that Wait or Reserve has promised to another caller.
type Limiter struct {
	clock  clock
	warmUp *WarmConfig // nil unless the Limiter was made by NewWarm

	// emptyUntil is when the next token comes. Allow sets it when it finds the bucket empty.
	// It is 0 if tokens may have been given back since then.
	emptyUntil atomic.Int64
	// unlocked is the bucket while Allow may take its tokens without mu, and otherwise nil.
	unlocked atomic.Pointer[bucket]

	mu      sync.Mutex // only the method lock locks it
	latest  int64      // the latest time of an event; guarded by mu
	bucket  *bucket    // guarded by mu
	waiters waitQueue  // guarded by mu
}

// A bucket is the state of a Limiter under one limit. The Limiter replaces the
// bucket when the limit changes, when a warm-up begins, and when the bucket's clock
// would overflow.
type bucket struct {
	gcra
	origin int64 // the time on the Limiter's clock at which the bucket's clock is 0
	tat    int64
	ramp   *ramp // nil unless the Limiter warms up

	// A warm-up withholds tokens by moving the TAT, although no event has used them. They are the
	// first to come back, and all are back at this time.
	withheldUntil int64

	// unlockedTAT replaces tat while the bucket is Limiter.unlocked. Afterwards it is lockedTAT.
	unlockedTAT atomic.Int64

	// Set when the bucket is replaced. A Reservation can be cancelled after that.
	next       *bucket
	replacedAt int64 // on this bucket's clock; the clock of next is 0 then
	released   int64 // the ticks of the withheld tokens that next does not take over
}

// New returns a Limiter with a full bucket. burst is how many events may happen at
// once after a pause: at least 1, and at most 2^31-1 or what limit allows in a year.
// The error names the value that is out of bounds.
//
// A burst of 1 spaces events evenly. But a full bucket gains no tokens, so callers that
// pause for longer than it takes to fill stay below the limit. Garbage collection and
// busy CPUs often cause pauses of a few milliseconds. A burst of what limit allows in a
// tenth of a second lets callers catch up after almost all of them.
func New(limit Limit, burst int) (*Limiter, error) {
	g, err := newGCRA(limit, burst, "Limit", "burst")
	if err != nil {
		return nil, err
	}
	return &Limiter{clock: clock{time.Now()}, latest: neverUsed, bucket: &bucket{gcra: g, tat: neverUsed}}, nil
}

// AllowN takes n tokens at the time now and reports whether there were enough. If
// not, it takes none. It never blocks. If n is more than the burst, the result is
// always false. If n is 0 or less, it is always true.
//
// AllowN uses the monotonic reading of now if there is one. Times can be out of order.
// An earlier time counts as the latest one if they are at most a second apart, or if both
// lie between New and the present. Otherwise the clock was set back, or an earlier call passed
// a wrong time. The bucket then keeps its tokens and goes on filling from now. After
// calls of Allow, the latest time can be any time between the last of them and the present.
//
// One wrong time does not block a limiter, but it can fill the bucket. So do not pass times
// that a client can choose.
func (l *Limiter) AllowN(now time.Time, n int) bool {
	a := l.take(l.clock.at(now), n)
	return a.allowed()
}

// Decide is like AllowN and also returns how many tokens remain and when to try
// again. Decide(now, 0) takes nothing.
func (l *Limiter) Decide(now time.Time, n int) Decision {
	a := l.take(l.clock.at(now), n)
	return a.bucket.decision(&a)
}

// Limit returns the current limit and burst.
func (l *Limiter) Limit() (limit Limit, burst int) {
	l.lock()
	defer l.mu.Unlock()
	return l.bucket.limit, l.bucket.burst
}

// SetLimit changes the limit and the burst. Used tokens stay used until they come back at
// the new limit. Callers of Wait keep their order and are delayed according to the new
// limit. The delays that Reserve has returned do not change. A warm-up begins again. For
// invalid arguments, SetLimit returns the same error as New and changes nothing.
func (l *Limiter) SetLimit(limit Limit, burst int) error {
	return l.setLimit(l.clock.now(), limit, burst)
}

// SetLimitAt is like SetLimit, at the time now. Use it if you also pass the time to
// the other methods.
func (l *Limiter) SetLimitAt(now time.Time, limit Limit, burst int) error {
	return l.setLimit(l.clock.at(now), limit, burst)
}

func (l *Limiter) setLimit(now int64, limit Limit, burst int) error {
	g, err := newGCRA(limit, burst, "Limit", "burst")
	if err != nil {
		return err
	}
	l.lock()
	defer l.mu.Unlock()
	before, after := l.handleOutOfOrderTime(now)
	l.latest = after
	l.replaceBucket(g, before, after, l.warmUp != nil)
	return nil
}

// take takes n tokens if there are enough. now is a time on the Limiter's clock.
func (l *Limiter) take(now int64, n int) attempt {
	l.lock()
	defer l.mu.Unlock()
	return l.takeLocked(now, n)
}

// takeLocked is take for a caller that holds mu.
func (l *Limiter) takeLocked(now int64, n int) attempt {
	b, tick := l.bucketAt(now, n)
	tat := b.tat
	if b.isCold(tick) { // the caller only asks: report the cold bucket that the next event will find
		tat = max(tat, tick+b.coldTAT(l.warmUp))
	}
	a := b.attempt(tat, tick, n)
	a.bucket = b
	if a.outcome == taken {
		b.tat = a.newTAT
	}
	return a
}

// handleOutOfOrderTime handles times that arrive out of order. Usually both results equal now.
//
// Goroutines read the clock before they lock the Limiter. So now can be before the latest
// time, and the event then counts as if it happened at the latest time. But if the clock was
// set back, or the latest time was wrong, the Limiter keeps its tokens and continues from now.
// In that case the results are the latest time and now.
//
// The caller holds mu.
func (l *Limiter) handleOutOfOrderTime(now int64) (before, after int64) {
	switch {
	case now >= l.latest:
		return now, now
	case l.clock.wasSetBack(now, l.latest):
		return l.latest, now
	}
	return l.latest, l.latest
}

// bucketAt returns the bucket for a request for n tokens at the time now, and the time on
// its clock. It first replaces the bucket if the request begins a warm-up, if the clock was
// set back, or if the bucket's clock does not reach as far as now. The caller holds mu.
func (l *Limiter) bucketAt(now int64, n int) (b *bucket, tick int64) {
	b = l.bucket
	before, after := l.handleOutOfOrderTime(now)
	tick = b.tickAt(before)
	if n <= 0 || n > b.burst {
		return b, tick // the request takes no tokens, so it must not change the bucket
	}
	l.latest = after
	elapsed, startsWarmUp := before-b.origin, b.isCold(tick)
	if startsWarmUp || before != after || elapsed < -b.maxElapsed || elapsed > b.maxElapsed {
		l.replaceBucket(b.gcra, before, after, startsWarmUp)
		return l.bucket, 0
	}
	return b, tick
}

// replaceBucket starts a new bucket with the parameters g and the same number of used
// tokens as the old one. before and after are the results of handleOutOfOrderTime: the times at which
// the old bucket ends and the new one begins. cold says whether a warm-up begins. The
// caller holds mu.
func (l *Limiter) replaceBucket(g gcra, before, after int64, cold bool) {
	old, b := l.bucket, &bucket{gcra: g, origin: after}
	old.next, old.replacedAt = b, old.tickAt(before)
	if l.warmUp != nil {
		b.ramp = l.warmUp.newRamp(&g, cold)
		old.passOnWithheld(l.warmUp)
	}
	b.tat = old.tickInNextBucket(old.tat)
	if cold {
		b.withhold(l.warmUp)
	}
	b.tat = max(b.tat, l.waiters.convert(old, b))
	l.bucket = b
	l.emptyUntil.Store(0)
	l.waiters.wakeFirst()
}

// tickInNextBucket converts a time on this bucket's clock to the clock of the bucket that
// replaced it.
func (b *bucket) tickInNextBucket(tick int64) int64 {
	if tick > b.replacedAt {
		tick = max(b.replacedAt, tick-b.released)
	}
	return b.convert(tick, b.replacedAt, &b.next.gcra, 0)
}

// tickAt converts a time on the Limiter's clock to the bucket's clock. That clock stops
// after 2*maxElapsed, so that it cannot overflow.
func (b *bucket) tickAt(now int64) int64 {
	elapsed := max(-b.maxElapsed, min(2*b.maxElapsed, now-b.origin))
	if b.ramp != nil {
		return b.ramp.tickAt(elapsed, b.ticksPerNano)
	}
	return elapsed * b.ticksPerNano
}

// timeAt converts a time on the bucket's clock to the Limiter's clock, rounded up.
func (b *bucket) timeAt(tick int64) int64 {
	if b.ramp != nil {
		return b.origin + b.ramp.timeAt(tick, b.ticksPerNano)
	}
	n := tick / b.ticksPerNano
	if n*b.ticksPerNano < tick {
		n++
	}
	return b.origin + n
}

// decision is the Decision of an attempt at this bucket. While the Limiter warms
// up, the bucket's clock is slow, so RetryAfter has to be converted.
func (b *bucket) decision(a *attempt) Decision {
	d := b.gcra.decision(a)
	if b.ramp != nil && a.outcome == denied {
		d.RetryAfter = time.Duration(b.timeAt(a.newTAT-b.ticksPerBurst) - b.timeAt(a.now))
	}
	return d
}
