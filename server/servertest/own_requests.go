package servertest

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/parley-go/parley/internal/wait"
)

// sendOwnRequests calls Node.Do until the workload stops. The calls come in bursts, so that they race.
// Most bursts are in the warm-up, where a failure is easiest to read.
func (l *workload) sendOwnRequests(hosts []*host) {
	const (
		burst     = 3
		burstTime = 3 * time.Millisecond
		recent    = 8 // the number of requests of which one may be repeated
	)
	r, began := l.world.Rand("own requests"), time.Now()
	var seeds []uint64
	for gap := 500 * time.Millisecond; wait.Slept(l.ctx, randomDuration(r, gap)); {
		if time.Since(began) > 2*lossTime {
			gap = 6 * time.Second
		}
		running := runningProcesses(hosts)
		for i := 0; i < burst && len(running) > 0; i++ {
			seed := r.Uint64()
			if len(seeds) > 0 && r.IntN(5) == 0 {
				seed = oneOf(r, seeds...)
			}
			seeds = append(seeds[max(0, len(seeds)+1-recent):], seed)
			if p, delay := oneOf(r, running...), randomDuration(r, burstTime); p.Do != nil {
				go l.do(p, delay, seed)
			}
		}
	}
}

func (l *workload) do(p *process, delay time.Duration, seed uint64) {
	if !wait.Slept(l.ctx, delay) || l.idle() {
		return
	}
	err := p.call(requestTimeout, func(ctx context.Context, p *process) error {
		return p.Do(ctx, rand.New(rand.NewPCG(seed, 0)))
	})
	switch {
	case err == nil || !p.alive():
	case l.wasRecovered():
		l.log.omit("The test has ignored errors of Do after a recovery, because that may lose commands.")
	default:
		l.log.failf(ruleOwn, "Do fails on %v: %v\nThe latest commands are:\n%s\nIs the answer wrong? For a request that only fails, Do must return nil.\n%s",
			p, err, l.checker.latestCommands(), askHandlers)
	}
}

func runningProcesses(hosts []*host) (running []*process) {
	for _, h := range hosts {
		if p := h.process(); p != nil {
			running = append(running, p)
		}
	}
	return running
}
