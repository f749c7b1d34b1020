package stack

import (
	"fmt"
	"math"
	"math/rand/v2"
	"time"
)

// This file draws the scenarios of the sweep. A change of the draws gives each seed another scenario.

// A lateness is what a server does with calls that it cannot serve in time.
type lateness string

const (
	drops    lateness = "drops"    // stops working when the caller has gone
	finishes lateness = "finishes" // skips waiting calls whose caller has gone, but finishes those that have begun
	timesOut lateness = "timesOut" // as finishes, but the server ends the late call itself, with an error
	worksOff lateness = "worksOff" // serves every call, however late
)

// A trouble happens once, and ends.
type trouble string

const (
	peak      trouble = "peak"      // more calls arrive than the capacity
	stops     trouble = "stops"     // all servers stop, and then go on
	failsFast trouble = "failsFast" // a share of the calls fails at once
	failsLate trouble = "failsLate" // a share of the calls fails after its work
	hangs     trouble = "hangs"     // a share of the calls gets no answer
	slowsDown trouble = "slowsDown" // calls take several times as long
)

// A scenario is a service, its clients and one trouble.
type scenario struct {
	seed                      uint64
	servers, workers, clients int // the workers are those of one server
	call, timeout             time.Duration
	load                      float64 // a share of the capacity
	exponential               bool    // the time of a call; otherwise from half to one and a half times the mean
	lateness                  lateness
	guarded                   bool    // a server refuses calls while as many wait as it has workers
	retries                   bool    // up to three attempts, with a budget of a fifth of the calls
	noise                     float64 // the share of calls that fail on each server, at all times
	noiseIsFast               bool    // these calls fail at once; otherwise after their work

	trouble  trouble
	length   time.Duration
	faulty   int     // servers
	strength float64 // the load of a peak, the share of failures, or the factor of slowness

	endsWithTrouble bool          // no calls follow the trouble
	later           time.Duration // more time for recovery
}

func (s scenario) String() string {
	return fmt.Sprintf("seed %d: %dx%d workers, %d clients, call %v, timeout %.1fx, load %.2f, exponential=%t %s guarded=%t retries=%t noise=%.2f, %s %.1f on %d for %v",
		s.seed, s.servers, s.workers, s.clients, s.call.Round(time.Millisecond), float64(s.timeout)/float64(s.call), s.load,
		s.exponential, s.lateness, s.guarded, s.retries, s.noise, s.trouble, s.strength, s.faulty, s.length.Round(time.Second))
}

// capacity is in calls a second.
func (s scenario) capacity() float64 { return float64(s.servers*s.workers) / s.call.Seconds() }

func oneOf[T any](r *rand.Rand, values ...T) T { return values[r.IntN(len(values))] }

// between draws evenly on a logarithmic scale.
func between(r *rand.Rand, low, high float64) float64 { return low * math.Pow(high/low, r.Float64()) }

// drawScenario returns the scenario of a seed. Half of them come from the corner in which a balancer has most
// effect: few clients, high loads and short timeouts.
func drawScenario(seed uint64) scenario {
	r := rand.New(rand.NewPCG(seed, 0))
	for {
		s := scenario{
			seed: seed, servers: int(between(r, 2, 31)), workers: int(between(r, 1, 33)), clients: int(between(r, 1, 31)),
			call: time.Duration(between(r, 5e6, 1e9)), load: 0.3 + 0.65*r.Float64(), exponential: r.IntN(4) == 0,
			lateness: oneOf(r, drops, finishes, timesOut, worksOff), guarded: r.IntN(4) == 0, retries: r.IntN(3) == 0,
			noise:   oneOf(r, 0, 0, 0, 0.01, 0.05),
			trouble: oneOf(r, peak, peak, peak, stops, failsFast, failsLate, hangs, slowsDown), length: time.Duration(between(r, 1e9, 30e9)),
		}
		s.noiseIsFast = seed/4%2 == 0
		s.timeout = time.Duration(between(r, 2, 100) * float64(s.call))
		if seed%2 == 0 {
			s.clients, s.load = oneOf(r, 1, 1, 2, 3), 0.7+0.25*r.Float64()
			s.timeout = time.Duration(between(r, 2, 12) * float64(s.call))
		}
		s.faulty, s.strength = oneOf(r, 1, 1, (s.servers+1)/2, s.servers), oneOf(r, 0.1, 0.3, 0.6, 1, 1)
		switch s.trouble {
		case peak:
			s.faulty, s.strength = 0, between(r, 1.1, 3)
		case stops:
			s.faulty, s.strength = s.servers, 1
		case slowsDown:
			s.strength = between(r, 2, 20)
		}
		if s.trouble != peak && s.trouble != stops {
			s.length = max(s.length, 10*time.Second)
		}
		if s.capacity()*s.end().Seconds() <= 60_000 { // bounds the time of the test
			return s
		}
	}
}

// drawOneFaulty returns a scenario in which one server has a fault for a minute, and the others have room for its calls.
func drawOneFaulty(seed uint64) scenario {
	s, r := drawScenario(2*seed+1), rand.New(rand.NewPCG(seed, 3))
	s.load, s.timeout = 0.3+0.15*r.Float64(), max(s.timeout, 5*s.call)
	s.trouble, s.faulty, s.length = []trouble{failsFast, failsLate, hangs, slowsDown}[seed%4], 1, time.Minute
	s.retries, s.endsWithTrouble, s.strength = false, true, oneOf(r, 0.1, 0.3, 0.6, 1)
	s.noise = oneOf(r, 0, 0, 0.01, 0.05, 0.2)
	if s.trouble == slowsDown {
		s.strength = between(r, 2, 20)
	}
	return s
}

const troubleBegins = 5 * time.Second

func (s scenario) isTroubled(at time.Duration) bool {
	return at >= troubleBegins && at < troubleBegins+s.length
}

// recoveredAt leaves half a minute beyond the time that the last timeouts and the backlog must take.
func (s scenario) recoveredAt() time.Duration {
	var backlog float64 // in the time that all servers need for it
	if s.lateness == worksOff && !s.guarded {
		load := s.load
		if s.retries {
			load = min(1.2*load, 0.97)
		}
		excess := map[trouble]float64{peak: 1.2*s.strength - 1, stops: load, slowsDown: load * s.strength}[s.trouble]
		backlog = excess * float64(s.length) / (1 - load)
	}
	return troubleBegins + s.length + 3*s.timeout + time.Duration(backlog) + 30*time.Second + s.later
}

// end leaves half a minute and 2,000 calls for the measurement.
func (s scenario) end() time.Duration {
	if s.endsWithTrouble {
		return troubleBegins + s.length
	}
	return s.recoveredAt() + max(30*time.Second, time.Duration(2000/(s.load*s.capacity())*1e9))
}
