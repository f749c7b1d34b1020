package main

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/parley-go/parley/transport/sim"
)

// A run is counted in steps.
const (
	step  = 100 * time.Millisecond
	steps = 60
)

type phase struct {
	name       string
	begin, end int // in steps
	rate       int // requests per second
}

// The script.
var (
	outage        = phase{"server down", 10, 20, 300}
	overload      = phase{"overload", 30, 50, 1500}
	afterOverload = phase{"normal again", 50, steps, 300}
	phases        = []phase{{"normal", 0, 10, 300}, outage, {"server up again", 20, 30, 300}, overload, afterOverload}
)

type event int

const (
	requested event = iota
	called
	answered
)

// counts has the events of the requests that began in one step.
type counts [answered + 1]atomic.Int64

// A record is the result of one run.
type record struct {
	name  string
	steps [steps]counts
}

// perRequest returns how often an event happened for each request of a phase.
func (r *record) perRequest(e event, p phase) float64 {
	var events, requests int64
	for i := p.begin; i < p.end; i++ {
		events += r.steps[i][e].Load()
		requests += r.steps[i][requested].Load()
	}
	return float64(events) / float64(requests)
}

// simulate sends the requests of all phases and waits for their results.
func simulate(t *testing.T, name string, protections []string, seed uint64) *record {
	r := &record{name: name}
	sim.Run(t, sim.Config{Seed: seed}, func(w *sim.World) {
		c, err := newClient(protections)
		if err != nil {
			w.T().Fatal(err)
		}
		var wg sync.WaitGroup
		start, arrivals := time.Now(), rand.New(rand.NewPCG(seed, 0))
		for _, p := range phases {
			c.server.down.Store(p == outage)
			for int(time.Since(start)/step) < p.end {
				count := &r.steps[time.Since(start)/step]
				random := rand.New(rand.NewPCG(seed, arrivals.Uint64()))
				wg.Go(func() {
					count[requested].Add(1)
					if c.request(w.T().Context(), count, random) == nil {
						count[answered].Add(1)
					}
				})
				time.Sleep(time.Duration((0.5 + arrivals.Float64()) * float64(time.Second) / float64(p.rate)))
			}
		}
		wg.Wait()
	})
	return r
}
