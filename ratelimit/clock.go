package ratelimit

import (
	"math"
	"time"
)

// A clock counts nanoseconds since its start. It is monotonic.
type clock struct{ start time.Time }

func (c clock) now() int64 { return int64(time.Since(c.start)) }

// at returns the time t on this clock. Times more than 146 years away count as 146
// years away, so that differences of two times do not overflow.
func (c clock) at(t time.Time) int64 {
	return int64(max(-math.MaxInt64/2, min(math.MaxInt64/2, t.Sub(c.start))))
}

// tolerance is how far times can be out of order without any doubt about the clock.
const tolerance = int64(time.Second)

// wasSetBack reports whether a limiter has to continue from now, although it has seen the
// later time latest. It returns false if the caller was only delayed after reading the
// clock, because the limiter would count that delay twice.
func (c clock) wasSetBack(now, latest int64) bool {
	if latest-now <= tolerance {
		return false
	}
	if now < 0 || latest > c.now() {
		return true // this clock has never shown one of the two times
	}
	age := c.at(time.Now().Round(0)) - now // on the wall clock, which can be set back
	return -tolerance < age && age < tolerance/2
}
