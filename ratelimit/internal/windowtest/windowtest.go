// Package windowtest compares a sliding window with a plain list of timestamps.
package windowtest

import (
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"
)

// A Limit is like a ratelimit.Limit, which is in a higher layer.
type Limit struct {
	Events int
	Period time.Duration
}

// A Decision has the fields of a ratelimit.Decision that change.
type Decision struct {
	Allowed    bool
	Remaining  int
	RetryAfter time.Duration
}

// Limits returns small, usual and extreme limits. A tenth of each period is a whole number of microseconds.
func Limits() []Limit {
	return []Limit{
		{1, time.Second},
		{5, 200 * time.Microsecond},
		{100, time.Hour},
		{math.MaxInt32, 30 * 24 * time.Hour},
	}
}

// A Comparison makes random calls of a window, and checks each Decision.
type Comparison struct {
	Take        func(key string, n int) Decision
	Limit       Limit
	Sleep       func(time.Duration) // advances the clock of the window
	Keys, Steps int
	Seed        uint64
	// MayDenyEarly leaves only the check that no period has more events than the limit. Otherwise the window
	// must also allow all that fits into 1.1 periods, and RetryAfter must be right to a microsecond.
	MayDenyEarly bool

	now     time.Duration
	allowed map[string][]event
}

type event struct {
	at time.Duration
	n  int
}

// Run fails the test at the first wrong Decision.
func (c Comparison) Run(t *testing.T) {
	c.allowed = map[string][]event{}
	random := rand.New(rand.NewPCG(c.Seed, 0))
	denials := 0
	for range c.Steps {
		longestPause := c.Limit.Period / time.Duration(8*c.Keys)
		if random.IntN(30*c.Keys) == 0 {
			longestPause = 2 * c.Limit.Period
		}
		c.sleep(time.Duration(random.Int64N(int64(longestPause))).Truncate(time.Microsecond))
		key, n := strconv.Itoa(random.IntN(c.Keys)), random.IntN(c.Limit.Events/3+2)
		d := c.take(t, key, n)
		if d.Allowed {
			continue
		}
		denials++
		if !c.MayDenyEarly && random.IntN(4) == 0 {
			c.checkRetryAfter(t, key, n, d.RetryAfter)
		}
	}
	if denials < c.Steps/20 || denials > c.Steps*9/10 {
		t.Errorf("%d of %d calls were denied, so one side is hardly checked", denials, c.Steps)
	}
}

func (c *Comparison) sleep(d time.Duration) {
	c.Sleep(d)
	c.now += d
}

func (c *Comparison) take(t *testing.T, key string, n int) Decision {
	d := c.Take(key, n)
	if d.Allowed {
		c.allowed[key] = append(c.allowed[key], event{c.now, n})
	} else if n <= d.Remaining {
		t.Fatalf("at %v, %d events were denied: %+v", c.now, n, d)
	}
	least, most := max(0, c.remaining(key, c.Limit.Period/10*11)), c.remaining(key, c.Limit.Period)
	if c.MayDenyEarly {
		least = 0
	}
	if remaining := int64(d.Remaining); remaining < least || remaining > most {
		t.Fatalf("at %v, the list leaves %d to %d events after a call for %d: %+v", c.now, least, most, n, d)
	}
	return d
}

// remaining returns the limit minus the events of the key that are younger than age.
func (c *Comparison) remaining(key string, age time.Duration) int64 {
	remaining := int64(c.Limit.Events)
	for _, e := range slices.Backward(c.allowed[key]) {
		if c.now-e.at >= age {
			break
		}
		remaining -= int64(e.n)
	}
	return remaining
}

func (c *Comparison) checkRetryAfter(t *testing.T, key string, n int, retryAfter time.Duration) {
	c.sleep(retryAfter - time.Microsecond)
	if c.take(t, key, n).Allowed {
		t.Fatalf("at %v, a RetryAfter of %v was too long", c.now, retryAfter)
	}
	c.sleep(time.Microsecond)
	if !c.take(t, key, n).Allowed {
		t.Fatalf("at %v, a RetryAfter of %v was too short", c.now, retryAfter)
	}
}
