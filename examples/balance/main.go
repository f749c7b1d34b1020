// Command balance shows how load balancing policies handle a server that has a problem.
//
// Three clients each send 400 calls per second to four servers. One of the servers first works, then
// becomes slow, fails every call, stops answering, and finally works again. The clients differ in how
// they choose a server:
//
//   - round-robin uses each server in turn;
//   - least-connections chooses the server with the fewest calls in flight. That helps with a slow
//     server, but a server that fails immediately never has calls in flight, and gets the most calls;
//   - latency-aware, the default of package lb, considers latency and failures as well. This client
//     also ejects the server after repeated failures, and ramps its traffic up slowly once it has
//     recovered.
//
// The program runs in virtual time, so it finishes immediately and always prints the same result.
//
//	go -C examples run ./balance
package main

import (
	"slices"
	"time"

	"github.com/parley-go/parley/examples/internal/cli"
	"github.com/parley-go/parley/lb"
)

const faulty = "server-3" // the server that has problems

// A phase says how the faulty server answers calls for some time.
type phase struct {
	name     string
	duration time.Duration
	latency  time.Duration
	err      error
}

// A result is what one client measured in one phase.
type result struct {
	faultyShare float64 // share of the calls that went to the faulty server
	failed      float64 // share of the calls that failed
	p99         time.Duration
}

const help = `balance shows how load balancing policies handle a slow or failing server. It takes no arguments.`

func main() { cli.MainWithoutArguments("balance", help, run) }

// A call is in flight until its end.
type call struct {
	pick lb.Pick
	end  time.Time
	err  error
}

// simulate sends the calls of one client in all phases.
func simulate(config lb.Config) (results []result, err error) {
	now := time.Unix(0, 0)
	config.Now = func() time.Time { return now }
	config.Seed = 1
	balancer, err := lb.New(config, lb.Backend{Name: "server-0"}, lb.Backend{Name: "server-1"}, lb.Backend{Name: "server-2"}, lb.Backend{Name: faulty})
	if err != nil {
		return nil, err
	}
	var inFlight []*call
	for _, p := range phases() {
		var r result
		var latencies []time.Duration
		for end := now.Add(p.duration); now.Before(end); now = now.Add(time.Second / 400) {
			inFlight = slices.DeleteFunc(inFlight, func(c *call) (ended bool) {
				if ended = !now.Before(c.end); ended {
					c.pick.Done(c.err)
				}
				return ended
			})
			pick, err := balancer.Pick(lb.Request{})
			if err != nil {
				return nil, err
			}
			c := &call{pick: pick, end: now.Add(10 * time.Millisecond)}
			if pick.Backend().Name == faulty {
				c.end, c.err = now.Add(p.latency), p.err
				r.faultyShare++
			}
			if c.err != nil {
				r.failed++
			}
			latencies = append(latencies, c.end.Sub(now))
			inFlight = append(inFlight, c)
		}
		slices.Sort(latencies)
		r.faultyShare /= float64(len(latencies))
		r.failed /= float64(len(latencies))
		r.p99 = latencies[len(latencies)*99/100]
		results = append(results, r)
	}
	return results, nil
}
