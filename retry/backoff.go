package retry

import (
	"fmt"
	"math"
	"math/bits"
	"time"

	"github.com/parley-go/parley/internal/configtext"
)

// A Backoff computes how long to wait before a retry. [Exponential] fits most cases.
// Your own Backoff must be safe for concurrent use, so it should not keep state.
type Backoff interface {
	// Delay returns the wait before a retry. retry is its number, starting at 1. last
	// is the delay before the previous retry, or 0. random is a random number, uniform
	// over all values of uint64. A negative result counts as 0.
	Delay(retry int, last time.Duration, random uint64) time.Duration
}

// Constant is a Backoff that always waits the same time, without jitter. Constant(0)
// retries at once. It must not be negative.
//
// Without jitter, clients that failed at the same time also retry at the same time. For
// a constant mean with jitter, use an Exponential with Initial equal to Max.
type Constant time.Duration

// Delay returns c.
func (c Constant) Delay(int, time.Duration, uint64) time.Duration { return time.Duration(c) }

// Jitter is how an [Exponential] randomizes its delays, so that clients that failed at
// the same time do not retry at the same time.
type Jitter uint8

const (
	// FullJitter waits between 0 and the step. It spreads retries the most.
	FullJitter Jitter = iota
	// EqualJitter waits between half the step and the step.
	EqualJitter
	// DecorrelatedJitter waits between Initial and three times the last delay, up to
	// Max. It does not use the step.
	DecorrelatedJitter
	// NoJitter waits exactly the step. Use it in tests.
	NoJitter
)

// String returns "full", "equal", "decorrelated" or "none".
func (j Jitter) String() string {
	switch j {
	case FullJitter:
		return "full"
	case EqualJitter:
		return "equal"
	case DecorrelatedJitter:
		return "decorrelated"
	case NoJitter:
		return "none"
	}
	return fmt.Sprintf("Jitter(%d)", uint8(j))
}

// UnmarshalText reads a result of String in any letter case, or the number of a kind. The error
// matches ErrInvalid.
func (j *Jitter) UnmarshalText(text []byte) error {
	if err := configtext.Enum(j, NoJitter, string(text)); err != nil {
		return fmt.Errorf("%w: Jitter is %q: %w", ErrInvalid, text, err)
	}
	return nil
}

// UnmarshalJSON reads a string or a number as UnmarshalText does.
func (j *Jitter) UnmarshalJSON(data []byte) error { return configtext.FromJSON(data, j.UnmarshalText) }

// Exponential is a Backoff that waits longer before each retry. The step before the
// first retry is Initial. Each further step is Factor times as long, up to Max.
// [Jitter] turns the step into the delay. The zero value has steps of 100 ms, 200 ms,
// 400 ms and so on up to 10 s, with full jitter.
//
// The kinds of jitter are those of Marc Brooker, "Exponential Backoff And Jitter", AWS
// Architecture Blog, 2015.
type Exponential struct {
	// Initial is the first step. Default 100 ms, or Max if that is less.
	Initial time.Duration
	// Max is the longest delay. It must be at least Initial. Default 10 s, or Initial
	// if that is more.
	Max time.Duration
	// Factor multiplies each step to give the next one, from 1 to 100. Default 2.
	// DecorrelatedJitter does not use it.
	Factor float64
	// Jitter randomizes the delays. Default FullJitter.
	Jitter Jitter
}

const (
	defaultInitial = 100 * time.Millisecond
	defaultMax     = 10 * time.Second
	defaultFactor  = 2
	maxFactor      = 100
)

// Delay implements [Backoff].
func (e Exponential) Delay(retry int, last time.Duration, random uint64) time.Duration {
	initial, maxDelay := e.bounds()
	if e.Jitter == DecorrelatedJitter {
		last = max(last, initial)
		if last > maxDelay/3 {
			return randomBetween(initial, maxDelay, random)
		}
		return randomBetween(initial, 3*last, random)
	}
	step := e.step(initial, maxDelay, retry)
	switch e.Jitter {
	case EqualJitter:
		return randomBetween(step/2, step, random)
	case NoJitter:
		return step
	}
	return randomBetween(0, step, random)
}

// bounds returns Initial and Max, or their defaults.
func (e Exponential) bounds() (initial, maxDelay time.Duration) {
	switch {
	case e.Initial <= 0 && e.Max <= 0:
		return defaultInitial, defaultMax
	case e.Initial <= 0:
		return min(defaultInitial, e.Max), e.Max
	case e.Max <= 0:
		return e.Initial, max(defaultMax, e.Initial)
	}
	return min(e.Initial, e.Max), e.Max
}

// step returns initial * Factor^(retry-1), or maxDelay if that is less or the result is
// not a number.
func (e Exponential) step(initial, maxDelay time.Duration, retry int) time.Duration {
	factor := e.Factor
	if !(factor >= 1) {
		factor = defaultFactor
	}
	step := float64(initial) * math.Pow(factor, float64(max(retry, 1)-1))
	if step < float64(maxDelay) {
		return time.Duration(step)
	}
	return maxDelay
}

// randomBetween converts a random number to a duration from low to high, both included.
func randomBetween(low, high time.Duration, random uint64) time.Duration {
	offset, _ := bits.Mul64(random, uint64(high-low)+1)
	return low + time.Duration(offset)
}

func (e Exponential) check() error {
	switch {
	case e.Initial < 0:
		return invalid("Exponential", "Initial", e.Initial, "at least 0")
	case e.Max < 0:
		return invalid("Exponential", "Max", e.Max, "at least 0")
	case e.Max != 0 && e.Max < e.Initial:
		return invalid("Exponential", "Max", e.Max, fmt.Sprintf("at least Initial, which is %v", e.Initial))
	case e.Factor != 0 && !(e.Factor >= 1 && e.Factor <= maxFactor):
		return invalid("Exponential", "Factor", e.Factor, "from 1 to 100")
	case e.Jitter > NoJitter:
		return invalid("Exponential", "Jitter", e.Jitter, "full, equal, decorrelated or none")
	}
	return nil
}
