// Package openloop makes load for tests and benchmarks of overload. Its calls begin at a given
// rate, whether or not earlier ones have returned. It works in real and in virtual time.
package openloop

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// A Call is one request to a service.
type Call = func(ctx context.Context) error

// A Phase is a time with one rate of calls.
type Phase struct {
	Rate   float64 // calls a second; above 0
	Length time.Duration
}

// An Outcome says how a call has ended.
type Outcome uint8

// The outcomes.
const (
	Succeeded Outcome = iota // without an error, before its timeout
	Refused                  // with an error, before its timeout
	TimedOut
)

// A Result describes one call. Its times count from the start of the first phase.
type Result struct {
	Start, End time.Duration
	Outcome    Outcome
}

// Offer makes calls as a Poisson process, and returns when all have ended. The time of a call counts
// from when it was due, so a busy machine neither lowers the rate nor hides a wait.
func Offer(seed uint64, timeout time.Duration, call Call, phases ...Phase) Results {
	results := schedule(seed, phases)
	began := time.Now()
	run := func(r *Result) {
		ctx, cancel := context.WithDeadline(context.Background(), began.Add(r.Start+timeout))
		defer cancel()
		err := call(ctx)
		r.End = time.Since(began)
		switch {
		case r.End-r.Start >= timeout:
			r.Outcome = TimedOut
		case err != nil:
			r.Outcome = Refused
		}
	}
	var callers sync.WaitGroup
	next := make(chan *Result) // to an idle caller, whose stack has grown already
	for i := range results {
		time.Sleep(results[i].Start - time.Since(began))
		select {
		case next <- &results[i]:
		default:
			callers.Go(func() {
				run(&results[i])
				for r := range next {
					run(r)
				}
			})
		}
	}
	close(next)
	callers.Wait()
	return results
}

// schedule returns results that have only their Start.
func schedule(seed uint64, phases []Phase) (results Results) {
	random := rand.New(rand.NewPCG(seed, 1))
	var start time.Duration
	for _, p := range phases {
		gap := func() time.Duration { return time.Duration(random.ExpFloat64() / p.Rate * 1e9) }
		for at := gap(); at < p.Length; at += gap() {
			results = append(results, Result{Start: start + at})
		}
		start += p.Length
	}
	return results
}

// Results are calls in the order of their start.
type Results []Result

// Started returns the calls that began at or after from, and before to.
func (rs Results) Started(from, to time.Duration) (started Results) {
	for _, r := range rs {
		if r.Start >= from && r.Start < to {
			started = append(started, r)
		}
	}
	return started
}

// Goodput returns how many calls a second ended with success between two times.
func (rs Results) Goodput(from, to time.Duration) float64 {
	count := 0.0
	for _, r := range rs {
		if r.Outcome == Succeeded && r.End >= from && r.End < to {
			count++
		}
	}
	return count / (to - from).Seconds()
}

// Share returns the part of the calls that had an outcome, from 0 to 1.
func (rs Results) Share(o Outcome) float64 {
	return float64(len(rs.latencies(o))) / float64(max(len(rs), 1))
}

// Latency returns a percentile of the time of the calls with an outcome, or 0 if there are none.
func (rs Results) Latency(o Outcome, percentile int) time.Duration {
	latencies := rs.latencies(o)
	if len(latencies) == 0 {
		return 0
	}
	slices.Sort(latencies)
	return latencies[(len(latencies)-1)*percentile/100]
}

func (rs Results) latencies(o Outcome) (latencies []time.Duration) {
	for _, r := range rs {
		if r.Outcome == o {
			latencies = append(latencies, r.End-r.Start)
		}
	}
	return latencies
}
