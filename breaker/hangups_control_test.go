package breaker

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestCutsForHangUpsGoOnUntilTheyHelpOrAreUndone(t *testing.T) {
	const (
		baseline  = 200 * time.Millisecond
		slow      = time.Second
		undecided = 0 // the Gradient computes the limit
	)
	type window struct {
		after   time.Duration // since the window before
		latency time.Duration
		hangUps int // of 100 calls
		inUse   int
		want    float64
	}
	first := window{2 * slow, slow, 80, 80, 40}
	for name, windows := range map[string][]window{
		"the service is slower":        {first, {2 * slow, slow, 80, 40, 20}, {2 * slow, slow, 80, 20, 10}, {2 * slow, slow, 80, 10, 80}, {2 * slow, slow, 80, 80, undecided}},
		"fewer callers hang up":        {first, {2 * slow, slow, 10, 40, 20}, {2 * slow, slow, 0, 20, 10}, {2 * slow, slow, 0, 10, 80}},
		"the load has gone":            {first, {2 * slow, slow, 0, 1, 20}, {2 * slow, slow, 0, 1, 10}, {2 * slow, slow, 0, 1, 80}},
		"a cut helps":                  {first, {2 * slow, slow / 2, 0, 40, undecided}, {2 * slow, slow, 0, 40, undecided}},
		"calls from before a cut run":  {first, {slow / 2, slow, 80, 80, 40}, {slow, slow, 80, 40, 20}},
		"the limit is not full":        {{2 * slow, slow, 80, 79, undecided}},
		"no call is answered":          {{2 * slow, slow, 100, 50, 40}},
		"half of the callers hang up":  {{2 * slow, slow, 50, 80, undecided}},
		"answers are as fast as usual": {{2 * slow, baseline, 80, 80, undecided}},
	} {
		t.Run(name, func(t *testing.T) {
			control := hangUpControl{unloadedLatency: float64(baseline)}
			limit, now := 80.0, time.Duration(0)
			for i, w := range windows {
				now += w.after
				next, decides := control.nextLimit(limit, control.unloadedLatency, sample{
					now: now, latency: w.latency, successes: 100, maxInUse: w.inUse,
					hangUps: hangUps{count: w.hangUps, latencySum: time.Duration(w.hangUps) * w.latency, answerTime: w.latency},
				})
				require.Equal(t, w.want, next, "window %d", i)
				require.Equal(t, w.want != undecided, decides, "window %d", i)
				if decides {
					limit = next
				}
			}
		})
	}
}
