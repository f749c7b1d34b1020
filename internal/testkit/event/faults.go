package event

import (
	"errors"
	"math"
	"time"

	"github.com/parley-go/parley/internal/validate"
)

// Faults says what a link does to the messages on it. The zero value delivers every message
// at once.
type Faults struct {
	Drop      float64 // probability that a message is lost, 0 to 1
	Duplicate float64 // probability that a message arrives twice, 0 to 1
	Reorder   float64 // probability that a message arrives after later ones, 0 to 1
	Delay     Delay   // nil: none
	Bandwidth int64   // bytes a second; 0: no limit
}

// A Delay is a distribution of delays as a quantile function: u is uniformly distributed
// from 0 up to 1. It must return the same delay for the same u. Delays outside of 0 to
// MaxDelay are set to the nearer bound.
type Delay = func(u float64) time.Duration

// MaxDelay is the longest delay. It keeps virtual times far from an overflow.
const MaxDelay = 24 * time.Hour

var errInvalid = errors.New("invalid")

// Validate returns an error that names every invalid field, its value and its bounds.
func (f Faults) Validate() error {
	check := validate.New(errInvalid, "Faults")
	for _, p := range []struct {
		name  string
		value float64
	}{{"Drop", f.Drop}, {"Duplicate", f.Duplicate}, {"Reorder", f.Reorder}} {
		check.Field(p.value >= 0 && p.value <= 1, p.name, p.value, "from 0 to 1")
	}
	check.Field(f.Bandwidth >= 0, "Bandwidth", f.Bandwidth, "at least 0")
	return check.Err()
}

// transmission returns the time that the link takes to send size bytes.
func (f *Faults) transmission(size int) time.Duration {
	if f.Bandwidth == 0 {
		return 0
	}
	return clamp(float64(size) / float64(f.Bandwidth) * float64(time.Second))
}

// Constant returns a Delay that is always d.
func Constant(d time.Duration) Delay {
	return func(float64) time.Duration { return d }
}

// Uniform returns a uniform distribution from low to high. If high is less than low, the
// delay is always low.
func Uniform(low, high time.Duration) Delay {
	width := float64(max(high-low, 0))
	return func(u float64) time.Duration { return low + time.Duration(u*width) }
}

// Exponential returns low plus an exponential distribution with the given mean: many
// short delays and a few long ones.
func Exponential(low, mean time.Duration) Delay {
	return func(u float64) time.Duration { return low + clamp(-math.Log1p(-u)*float64(mean)) }
}

// LogNormal returns a log-normal distribution, which resembles real networks. sigma is the
// standard deviation of the logarithm. With sigma 0.5, one delay in a hundred is more than
// 3.2 times the median. With sigma 1 it is more than 10 times the median.
func LogNormal(median time.Duration, sigma float64) Delay {
	return func(u float64) time.Duration {
		return clamp(float64(median) * math.Exp(sigma*math.Sqrt2*math.Erfinv(2*u-1)))
	}
}

// clamp returns d as a Duration from 0 to MaxDelay. It returns 0 if d is not a number.
func clamp(d float64) time.Duration {
	switch {
	case d >= float64(MaxDelay):
		return MaxDelay
	case d > 0:
		return time.Duration(d)
	default:
		return 0
	}
}
