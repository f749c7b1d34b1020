// Package pause has the rule for how long packages lb and breaker wait between two probes of a
// failing service.
//
// A pause doubles with each failed probe. A long one ends early when the client has made 20 calls
// for each place that it can send them to. So a busy client soon uses a service that has recovered,
// and only a small share of a quiet client's calls are probes.
//
// The package never reads the clock. Times are nanoseconds on the clock of the caller.
package pause

import (
	"math"
	"time"
)

// Shortest is the usual time that a pause must have lasted before calls can end it.
const Shortest = time.Second

const callsPerTarget = 20

// Length returns first, doubled for each earlier pause, and at most longest.
func Length(first, longest time.Duration, earlier int) time.Duration {
	length := first
	for ; earlier > 0 && length < longest; earlier-- {
		length *= 2
	}
	return min(length, longest)
}

// A Pause is the time between two probes. The zero Pause is over.
type Pause struct {
	Until    int64 // when it ends at the latest
	Earliest int64 // from then on, it also ends with LastCall
	LastCall int64 // a value of the client's count of calls
}

// Endless returns a pause that is never over.
func Endless() Pause { return Pause{Until: math.MaxInt64, Earliest: math.MaxInt64} }

// Begin returns a pause that lasts for length, or for shortest if the client makes enough calls.
// calls is the client's count so far, and targets is the number of places that share its calls.
func Begin(now int64, length, shortest time.Duration, calls int64, targets int) Pause {
	return Pause{
		Until:    now + int64(length),
		Earliest: now + int64(min(length, shortest)),
		LastCall: calls + callsPerTarget*int64(targets),
	}
}

// IsOver reports whether the next probe is due.
func (p Pause) IsOver(now, calls int64) bool {
	return now >= p.Until || now >= p.Earliest && calls >= p.LastCall
}
