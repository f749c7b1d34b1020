package ratelimit

import (
	"fmt"
	"math"
	"math/bits"
	"time"

	"github.com/parley-go/parley/internal/configtext"
)

// A Limit is a number of events in a period. It does not say how the events are
// spread over the period: the burst does. Make a Limit with Per, as a literal, or from
// a text such as "100/s": in a flag with [Limit.Set], in JSON or YAML with [LimitText].
type Limit struct {
	// Events is how many events may happen in a Period: at least 1, and at most 1,000
	// for each nanosecond of Period. See also Unlimited.
	Events int
	// Period is from 1 ns to 365 days. Per(100, time.Second) and Per(6000, time.Minute)
	// are the same limit for a Limiter, but not for a Window.
	//
	// A number without a unit means nanoseconds, also in JSON. If Events is above 1, the constructors
	// refuse the periods that look like seconds: 3,600, 86,400, and those from 2 to 999 that are
	// multiples of 60 or below Events. They cannot recognize other such mistakes, so use LimitText
	// in files.
	Period time.Duration
}

// Unlimited returns a limit that allows every event. The burst that is given with it is
// ignored. It equals Limit{Events: -1}, so that a configuration file can contain it.
func Unlimited() Limit { return Limit{Events: -1} }

// Per returns the limit of n events in each period. New and the other constructors
// check its bounds.
func Per(n int, period time.Duration) Limit { return Limit{n, period} }

// String returns the limit in the form "100 per 1s", or "unlimited".
func (l Limit) String() string {
	if l == Unlimited() {
		return "unlimited"
	}
	return fmt.Sprintf("%d per %v", l.Events, l.Period)
}

// A Decision says whether an event may happen, and describes the state of the limit.
type Decision struct {
	// Allowed reports whether the event may happen.
	Allowed bool
	// Remaining is how many tokens are left, and so how many events may happen now.
	Remaining int
	// RetryAfter is how long to wait until the same request is allowed, if no other
	// caller takes tokens. It is 0 if the request was allowed, and Never if it asked for
	// more than the burst.
	RetryAfter time.Duration
	// Limit and Burst are the ones that were applied.
	Limit Limit
	Burst int
	// Policy is the name of the limit, as in KeyedConfig.Name. It is empty for a
	// Limiter or a Window.
	Policy string
}

// Never is the RetryAfter of a request that can never be allowed.
const Never = time.Duration(math.MaxInt64)

const (
	maxPeriod        = 365 * 24 * time.Hour
	maxEventsPerNano = 1000
	maxBurst         = math.MaxInt32
)

// check returns an error if the limit is out of bounds. name is the name of the limit in
// the error text.
func (l Limit) check(name string) error {
	if l == Unlimited() {
		return nil
	}
	if l.Period < 1 || l.Period > maxPeriod {
		return invalid(name+".Period", l.Period, "from 1ns to 8760h")
	}
	if l.Events < 1 || (int64(l.Events)-1)/maxEventsPerNano >= int64(l.Period) {
		return invalid(name+".Events", l.Events, "from 1 to 1000 for each nanosecond of Period")
	}
	if l.periodLacksUnit() {
		return invalid(name+".Period", l.Period, fmt.Sprintf(
			`written with its unit (%d without a unit means nanoseconds; in a file, use LimitText and "%d/%[1]ds")`, int64(l.Period), l.Events,
		))
	}
	return nil
}

// periodLacksUnit reports whether Period is a number of seconds that was read as nanoseconds. It
// knows only a few numbers from 1 µs on, because programs compute such periods from a rate, as in
// Per(n, n*time.Second/rate).
func (l Limit) periodLacksUnit() bool {
	const minute, hour, day = 60, 60 * 60, 24 * 60 * 60
	switch {
	case l.Events == 1:
		return false
	case configtext.LacksUnit(l.Period):
		return l.Period%minute == 0 || int64(l.Events) > int64(l.Period)
	}
	return l.Period == hour || l.Period == day
}

// eventsIn returns how many events the limit allows in d, rounded down.
func (l Limit) eventsIn(d time.Duration) int64 {
	return mulDiv(int64(d), int64(l.Events), int64(l.Period))
}

// timeFor returns how long n events take at the limit, rounded up.
func (l Limit) timeFor(n int64) time.Duration {
	return time.Duration(mulDivUp(n, int64(l.Period), int64(l.Events)))
}

// mulDiv returns a*b/c, rounded down. The product a*b may exceed an int64. If the result
// exceeds an int64, mulDiv returns math.MaxInt64. a and b must not be negative, and c must
// be positive.
func mulDiv(a, b, c int64) int64 { return mulAddDiv(a, b, 0, c) }

// mulDivUp is mulDiv, rounded up.
func mulDivUp(a, b, c int64) int64 { return mulAddDiv(a, b, c-1, c) }

// mulAddDiv returns (a*b+add)/c.
func mulAddDiv(a, b, add, c int64) int64 {
	high, low := bits.Mul64(uint64(a), uint64(b))
	low, carry := bits.Add64(low, uint64(add), 0)
	high += carry
	if high >= uint64(c) {
		return math.MaxInt64
	}
	quotient, _ := bits.Div64(high, low, uint64(c))
	return int64(min(quotient, math.MaxInt64))
}

func gcd(a, b int64) int64 {
	for b != 0 {
		a, b = b, a%b
	}
	return a
}
