package main

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A tally counts the calls that began in one phase.
type tally struct {
	mu            sync.Mutex
	calls, served float64
}

func (t *tally) add(served bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.calls++
	if served {
		t.served++
	}
}

func (t *tally) percent() float64 { return 100 * t.served / t.calls }

// serveOverload returns the percentages of calls that succeed in ten minutes at the peak, and in the five
// minutes after them.
func (c situation) serveOverload(t *testing.T, name string) (during, after float64) {
	simulate(t, name, 4, noFault, func(t *testing.T, s *simulation) {
		c.start(s)
		capacity := float64(len(s.servers)*c.slots) / c.meanSeconds()
		random := newRandom()
		var calls sync.WaitGroup
		phase := func(load float64, length time.Duration) *tally {
			counts := new(tally)
			for end := time.Now().Add(length); time.Now().Before(end); {
				user, prompt, tokens := random.IntN(situationUsers), fmt.Sprint("Prefix ", random.IntN(c.prompts)), c.drawTokens(random)
				calls.Go(func() { counts.add(c.call(s, user, prompt, tokens)) })
				time.Sleep(time.Duration(random.ExpFloat64() / (load * capacity) * float64(time.Second)))
			}
			return counts
		}
		phase(c.load, 2*time.Minute)
		peak := phase(c.peak, 10*time.Minute)
		rest := phase(c.load, 5*time.Minute)
		calls.Wait()
		during, after = peak.percent(), rest.percent()
		t.Logf("%.1f%% succeed in the peak, and %.1f%% after it", during, after)
	})
	return during, after
}

func TestGoalOverloadIsNoWorseThanWithRoundRobin(t *testing.T) {
	for name, c := range map[string]situation{
		"full servers refuse":              {refuseIfFull: true, always: true},
		"full servers refuse, unstreamed":  {refuseIfFull: true, client: client{unstreamed: true}},
		"clients wait 30 s":                {client: client{patience: 30 * time.Second}},
		"clients wait 1 min":               {client: client{patience: time.Minute - time.Millisecond}},
		"clients wait 1 min, unstreamed":   {client: client{time.Minute - time.Millisecond, true}},
		"clients wait 10 min":              {},
		"clients wait 10 min, unstreamed":  {client: client{unstreamed: true}},
		"clients and -silence wait 10 min": {flags: []string{"-silence", "10m"}},
	} {
		for _, peak := range []float64{1.1, 1.5, 2} {
			t.Run(fmt.Sprintf("%s, %.0f%%", name, 100*peak), func(t *testing.T) {
				if !*compare && (!c.always || peak != 1.5) {
					t.Skip("needs -compare")
				}
				c.slots, c.prompts, c.load, c.peak = 4, 200, 0.7, peak
				plain := c
				plain.roundRobin = true
				wantDuring, wantAfter := plain.serveOverload(t, "round robin")
				during, after := c.serveOverload(t, "gateway")
				margin := 5.0
				if name == "clients wait 10 min" && peak == 2 {
					margin = 15 // the queues outlast -silence, against which the README warns
				}
				require.GreaterOrEqual(t, during, wantDuring-margin)
				require.GreaterOrEqual(t, after, wantAfter-5)
			})
		}
	}
}
