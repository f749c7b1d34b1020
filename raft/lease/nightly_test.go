package lease

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/retry"
	"github.com/parley-go/parley/transport/sim"
)

// nightly returns the job of ExampleLeases_Every_nightly. Its waits are shorter, because idle
// nodes are expensive to simulate.
func nightly(firstNight time.Time, bill Job) Job {
	policy := retry.Policy{Attempts: 60, Backoff: retry.Constant(30 * time.Second)}
	return func(ctx context.Context, slot time.Time, token Token) error {
		if slot.Before(firstNight) {
			return nil
		}
		err := retry.Run(ctx, policy, func(ctx context.Context) error { return bill(ctx, slot, token) })
		if err != nil && ctx.Err() == nil {
			return nil
		}
		return err
	}
}

func TestNightlyJobRunsItsFirstNightOnce(t *testing.T) {
	midnight := time.Date(2027, 3, 2, 0, 0, 0, 0, time.UTC)
	for name, tt := range map[string]struct {
		start  time.Duration // from midnight, like all times here
		outage time.Duration // of the database
		stop   time.Duration // of the first node, if it is set
		want   time.Duration
	}{
		"start before midnight":     {start: -5 * time.Second, want: 0},
		"start after midnight":      {start: 5 * time.Minute, want: 5 * time.Minute},
		"failed attempt":            {start: -5 * time.Second, outage: 10 * time.Second, want: 30 * time.Second},
		"stop between two attempts": {start: -5 * time.Second, outage: 10 * time.Second, stop: 20 * time.Second, want: 20 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, sim.Config{Start: midnight.Add(tt.start)}, func(t *testing.T, w *world) {
				var mu sync.Mutex
				var billed []time.Duration
				job := nightly(midnight, func(context.Context, time.Time, Token) error {
					if since := time.Since(midnight); 0 <= since && since < tt.outage {
						return errors.New("the database is down")
					}
					mu.Lock()
					defer mu.Unlock()
					billed = append(billed, time.Since(midnight).Truncate(10*time.Second))
					return nil
				})
				stopFirst := w.every(24*time.Hour, job, "a")
				defer stopFirst()
				time.Sleep(10 * time.Second) // the first node has got the slot
				defer w.every(24*time.Hour, job, "b", "c")()
				if tt.stop > 0 {
					time.Sleep(time.Until(midnight.Add(tt.stop)))
					stopFirst()
				}
				time.Sleep(time.Until(midnight.Add(tt.want + 15*time.Second)))
				mu.Lock()
				defer mu.Unlock()
				require.Equal(t, []time.Duration{tt.want}, billed)
			})
		})
	}
}
