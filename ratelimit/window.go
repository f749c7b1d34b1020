package ratelimit

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/parley-go/parley/internal/validate"
)

// WindowConfig configures a Window. The zero value divides the period into 10 slots.
type WindowConfig struct {
	// Slots is how many parts the period is divided into: 1 to 1,000. An event counts until
	// one period after the end of its slot. More slots make this more precise, and
	// take 4 bytes each. Default 10.
	Slots int
}

// A Window is a sliding-window counter. It never allows more events than its limit in
// any period, wherever the period begins. Use it for contracts such as "at most 1,000
// requests in an hour": a Limiter would allow up to burst events more. If all events of
// a period happen at once, the next ones are allowed up to a period and a slot later, which
// is 1.1 periods by default. All methods are safe for concurrent use, and there is nothing to close.
type Window struct {
	clock     clock
	limit     Limit
	slotWidth int64 // nanoseconds, rounded up

	mu     sync.Mutex
	events windowEvents // guarded by mu
}

// windowEvents are the events that a Window has counted.
type windowEvents struct {
	slots   []uint32 // events in each slot, as a ring; one slot more than the period has
	current int      // the index of the current slot
	began   int64    // when the current slot began
	latest  int64    // the latest time of an event
	total   int64    // events in all slots
}

// NewWindow returns a Window that has counted no events. The limit has the bounds of
// New, and at most 2^32-1 events. The error names the value that is out of bounds.
func NewWindow(limit Limit, config WindowConfig) (*Window, error) {
	if err := limit.check("Limit"); err != nil {
		return nil, err
	}
	if limit == Unlimited() {
		return &Window{limit: limit}, nil
	}
	if int64(limit.Events) > math.MaxUint32 {
		return nil, invalid("Limit.Events", limit.Events, "at most 2^32-1 for a Window")
	}
	if config.Slots == 0 {
		config.Slots = int(min(10, limit.Period))
	}
	check := validate.New(ErrInvalid, "WindowConfig")
	check.Field(config.Slots >= 1 && config.Slots <= 1000 && int64(config.Slots) <= int64(limit.Period),
		"Slots", config.Slots, "from 1 to 1000, and at most the nanoseconds of the period, or 0 for 10")
	if err := check.Err(); err != nil {
		return nil, err
	}
	return &Window{
		clock:     clock{time.Now()},
		limit:     limit,
		slotWidth: (int64(limit.Period) + int64(config.Slots) - 1) / int64(config.Slots),
		events:    windowEvents{slots: make([]uint32, config.Slots+1)},
	}, nil
}

// Allow counts one event and reports whether it is within the limit. If not, the event
// does not count. Allow never blocks.
func (w *Window) Allow() bool { return w.decide(w.clock.now(), 1).Allowed }

// AllowN counts n events at the time now and reports whether they are within the limit.
// If not, none of them counts. If n is 0 or less, the result is always true. Times can be
// out of order, as for Limiter.AllowN.
func (w *Window) AllowN(now time.Time, n int) bool { return w.Decide(now, n).Allowed }

// Decide is like AllowN and also returns how many events remain and when to try again.
// The Burst of the Decision is the number of events of the limit. Decide(now, 0) counts
// nothing.
func (w *Window) Decide(now time.Time, n int) Decision { return w.decide(w.clock.at(now), n) }

func (w *Window) decide(now int64, n int) Decision {
	if w.limit == Unlimited() {
		return Decision{Allowed: true, Remaining: maxBurst, Limit: w.limit, Burst: maxBurst}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	e := &w.events
	if n <= 0 { // count nothing, and remove nothing
		unchanged := *e
		defer func() { *e = unchanged }()
		e.slots = slices.Clone(e.slots)
	}
	if w.clock.wasSetBack(now, e.latest) {
		e.began -= e.latest - now
		e.latest = now
	}
	e.advance(now, w.slotWidth)
	d := Decision{Limit: w.limit, Burst: w.limit.Events}
	remaining := int64(w.limit.Events) - e.total
	switch {
	case n <= 0:
		d.Allowed = true
	case int64(n) <= remaining:
		d.Allowed = true
		e.total += int64(n)
		remaining -= int64(n)
		e.slots[e.current] += uint32(n)
	case n > w.limit.Events:
		d.RetryAfter = Never
	default:
		d.RetryAfter = time.Duration(e.expiryOfOldest(int64(n)-remaining, w.slotWidth) - now)
	}
	d.Remaining = int(remaining)
	return d
}

// advance moves the current slot forward to the time now. It clears the slots that are a
// period old.
func (e *windowEvents) advance(now, slotWidth int64) {
	e.latest = max(e.latest, now)
	for e.total > 0 && e.latest-e.began >= slotWidth {
		e.began += slotWidth
		e.current = (e.current + 1) % len(e.slots)
		e.total -= int64(e.slots[e.current])
		e.slots[e.current] = 0
	}
	if e.total == 0 {
		e.began = e.latest
	}
}

// expiryOfOldest returns the time at which the oldest n events have left the window.
func (e *windowEvents) expiryOfOldest(n, slotWidth int64) int64 {
	began := e.began + slotWidth // when the next slot begins, the oldest one is cleared
	for i := 1; i < len(e.slots); i++ {
		if n -= int64(e.slots[(e.current+i)%len(e.slots)]); n <= 0 {
			break
		}
		began += slotWidth
	}
	return began
}
