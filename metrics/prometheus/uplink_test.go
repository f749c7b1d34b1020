package metrics_test

import (
	"context"
	"time"

	"github.com/parley-go/parley/internal/wait"
	"github.com/parley-go/parley/transport/sim"
)

// setUplink sets the faults of all that a voter sends to the others.
func setUplink(w *sim.World, from string, faults sim.Faults) {
	for _, to := range voters {
		if to != from {
			w.Link(from, to).Set(faults)
		}
	}
}

// delayUplink delays all that a voter sends. The delay grows in steps, because a jump can look like a crash.
func delayUplink(w *sim.World, from string, delay time.Duration) {
	const steps = 10
	for step := range time.Duration(steps) {
		setUplink(w, from, sim.Faults{Delay: sim.Constant(delay * (step + 1) / steps)})
		time.Sleep(500 * time.Millisecond)
	}
}

// fillUplink lets an upload fill the links from a voter until ctx ends. As with TCP, its window grows and
// falls back in each cycle, so the queue of a link takes between shortest and 350 ms more.
func (s *shop) fillUplink(ctx context.Context, from string, shortest, cycle time.Duration) {
	const (
		bandwidth  = 125_000
		packetTime = 50 * time.Millisecond
		packet     = bandwidth * packetTime / time.Second
		windows    = 8 // the number of different ones
	)
	minWindow := int(shortest / packetTime)
	setUplink(s.World, from, sim.Faults{Bandwidth: bandwidth})
	window := func() int { return minWindow + int(s.Elapsed()%cycle*windows/cycle) }
	sender := s.nodes[from].machine
	for _, to := range voters {
		if to == from {
			continue
		}
		stop := s.nodes[to].machine.Serve("upload", func(context.Context, string, []byte) ([]byte, error) { return nil, nil })
		s.T().Cleanup(stop)
		for i := range minWindow + windows - 1 {
			s.tasks.Go(func() {
				data := make([]byte, packet)
				for pause := time.Duration(i+1) * 200 * time.Millisecond; wait.Slept(ctx, pause); pause = 300 * time.Millisecond {
					for i < window() && ctx.Err() == nil {
						_, _ = sender.Call(ctx, to, "upload", data) // fails only at the end
					}
				}
			})
		}
	}
}
