package ratelimit

import (
	"cmp"
	"time"

	"github.com/parley-go/parley/internal/validate"
)

// WarmConfig says how a Limiter made by NewWarm warms up. The zero value starts at a
// third of the limit and reaches the full limit after 10 seconds.
type WarmConfig struct {
	// Period is the time from the first event to the full limit: 1 ms to 15 min. The
	// rate rises evenly. Default 10 s.
	Period time.Duration
	// From is the fraction of the limit, and of the burst, to begin with: 0.01 to 1.
	// At least one event can happen at once. Default 1/3.
	From float64
	// Idle is how long the bucket has to stay full before the next event starts
	// another warm-up: 1 ms to 15 min. Default Period.
	Idle time.Duration
}

// maxWarmUp is less than gcra.maxElapsed for every limit, so that one bucket can count the whole
// warm-up.
const maxWarmUp = 15 * time.Minute

// NewWarm returns a Limiter that starts below its limit and rises to it. Use it in
// front of a service that is slow until its caches are filled or its connections are
// open. A warm-up starts with the first event, and again with the first event after
// a pause. A warm-up never allows more events than the Limiter of New.
func NewWarm(limit Limit, burst int, config WarmConfig) (*Limiter, error) {
	l, err := New(limit, burst)
	if err != nil {
		return nil, err
	}
	config.Period = cmp.Or(config.Period, 10*time.Second)
	config.From = cmp.Or(config.From, 1./3)
	config.Idle = cmp.Or(config.Idle, config.Period)
	check := validate.New(ErrInvalid, "WarmConfig")
	check.Field(config.Period >= time.Millisecond && config.Period <= maxWarmUp, "Period", config.Period, "from 1ms to 15m, or 0 for 10s")
	check.Field(config.From >= 0.01 && config.From <= 1, "From", config.From, "from 0.01 to 1, or 0 for 1/3")
	check.Field(config.Idle >= time.Millisecond && config.Idle <= maxWarmUp, "Idle", config.Idle, "from 1ms to 15m, or 0 for Period")
	if err := check.Err(); err != nil {
		return nil, err
	}
	l.warmUp = &config
	l.bucket.ramp = config.newRamp(&l.bucket.gcra, true)
	return l, nil
}

// coldTAT returns the TAT, on a clock that shows 0, of a bucket that has just become
// cold. It holds only a part of the burst.
func (b *bucket) coldTAT(config *WarmConfig) int64 {
	if b.limit == Unlimited() {
		return 0
	}
	tokens := max(1, int(float64(b.burst)*config.From))
	return b.ticksPerBurst - b.ticksFor(tokens)
}

// withhold makes a new bucket cold.
func (b *bucket) withhold(config *WarmConfig) {
	cold := b.coldTAT(config)
	b.withheldUntil += max(0, cold-max(b.tat, 0))
	b.tat = max(b.tat, cold)
}

// passOnWithheld hands the withheld tokens to the next bucket, but no more than that bucket
// withholds itself when it is cold.
func (b *bucket) passOnWithheld(config *WarmConfig) {
	withheld := max(0, b.withheldUntil-max(0, b.replacedAt))
	kept := min(withheld, mulDiv(b.next.coldTAT(config), b.ticksPerToken, b.next.ticksPerToken))
	b.released = withheld - kept
	b.next.withheldUntil = mulDiv(kept, b.next.ticksPerToken, b.ticksPerToken)
}

// A ramp slows down the clock of a bucket during a warm-up, so that tokens come back
// slowly. The speed of the clock rises evenly from a fraction of its full speed to
// all of it.
type ramp struct {
	period      int64   // the length of the warm-up in nanoseconds; 0 if there is none
	from        float64 // the speed of the clock at the beginning
	ticksBehind int64   // how many ticks the clock is late after the warm-up
	idle        int64   // how many nanoseconds a full bucket stays warm
}

// newRamp returns nil for Unlimited, which takes no tokens and would always look idle.
func (c *WarmConfig) newRamp(g *gcra, cold bool) *ramp {
	if g.limit == Unlimited() {
		return nil
	}
	if !cold {
		return &ramp{idle: int64(c.Idle)}
	}
	r := &ramp{period: int64(c.Period), from: c.From, idle: int64(c.Idle)}
	r.ticksBehind = r.period*g.ticksPerNano - r.tickDuringWarmUp(r.period, g.ticksPerNano)
	return r
}

// isCold reports whether the next event starts a warm-up, because the bucket has
// been full for long enough at the time now.
func (b *bucket) isCold(now int64) bool {
	if b.ramp == nil || now <= b.tat {
		return false
	}
	if now-b.tat > b.ramp.idle*b.ticksPerNano { // idle for long enough even if the clock ran at full speed
		return true
	}
	return b.ramp.period > 0 && b.timeAt(now)-b.timeAt(b.tat) > b.ramp.idle
}

// tickDuringWarmUp is the integral of the clock's speed, which grows linearly.
func (r *ramp) tickDuringWarmUp(elapsed, ticksPerNano int64) int64 {
	x := float64(elapsed) / float64(r.period)
	return int64(float64(r.period) * float64(ticksPerNano) * x * (r.from + (1-r.from)*x/2))
}

// tickAt returns what the bucket's clock shows when elapsed nanoseconds have passed
// since its origin.
func (r *ramp) tickAt(elapsed, ticksPerNano int64) int64 {
	switch {
	case elapsed < 0:
		return elapsed * ticksPerNano
	case elapsed < r.period:
		return r.tickDuringWarmUp(elapsed, ticksPerNano)
	}
	return elapsed*ticksPerNano - r.ticksBehind
}

// timeAt is the inverse of tickAt, rounded up.
func (r *ramp) timeAt(tick, ticksPerNano int64) int64 {
	switch {
	case tick <= 0:
		return tick / ticksPerNano
	case tick > r.period*ticksPerNano-r.ticksBehind:
		return (tick + r.ticksBehind + ticksPerNano - 1) / ticksPerNano
	}
	low, high := int64(0), r.period // tickAt(low) < tick <= tickAt(high)
	for high-low > 1 {
		if middle := low + (high-low)/2; r.tickAt(middle, ticksPerNano) < tick {
			low = middle
		} else {
			high = middle
		}
	}
	return high
}
