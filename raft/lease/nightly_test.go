package lease_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/raft/lease"
	"github.com/parley-go/parley/retry"
	"github.com/parley-go/parley/transport/sim"
)

// The pauses are shorter than in the Example, because idle nodes are expensive to simulate.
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
			lease.Simulate(t, sim.Config{Start: midnight.Add(tt.start)}, func(t *testing.T, w *lease.World) {
				var mu sync.Mutex
				var billed []time.Duration
				job := nightly(midnight, 30*time.Second, func(context.Context, time.Time, lease.Token) error {
					if since := time.Since(midnight); 0 <= since && since < tt.outage {
						return errors.New("the database is down")
					}
					mu.Lock()
					defer mu.Unlock()
					billed = append(billed, time.Since(midnight).Truncate(10*time.Second))
					return nil
				})
				stopFirst := lease.RunEvery(w, 24*time.Hour, job, "a")
				defer stopFirst()
				time.Sleep(10 * time.Second) // the first node has got the slot
				defer lease.RunEvery(w, 24*time.Hour, job, "b", "c")()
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

func TestNightlyJobOutlastsAnOpenBreaker(t *testing.T) {
	errDown := errors.New("the database is down")
	for name, tt := range map[string]struct {
		outage time.Duration
		result error // of the billing, once the database is back
		billed int
		took   time.Duration
	}{
		"short outage":       {outage: time.Second, billed: 1, took: 10 * time.Minute},
		"nine hours":         {outage: 9 * time.Hour, billed: 1, took: 9 * time.Hour},
		"a day, so given up": {outage: 24 * time.Hour, took: 590 * time.Minute},
		"permanent error":    {outage: time.Second, result: retry.Permanent(errors.New("bad data")), billed: 1, took: 10 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				guard, err := breaker.New(breaker.Config{})
				require.NoError(t, err)
				midnight, billed := time.Now(), 0
				bill := func(ctx context.Context, _ time.Time, _ lease.Token) error {
					return breaker.Run(ctx, guard, func(context.Context) error {
						if time.Since(midnight) < tt.outage {
							return errDown
						}
						billed++
						return tt.result
					})
				}
				for guard.State() != breaker.Open {
					require.ErrorIs(t, bill(t.Context(), midnight, 1), errDown)
				}
				err = nightly(midnight, 10*time.Minute, bill)(t.Context(), midnight, 1)
				require.Equal(t, tt.billed == 0 || tt.result != nil, err != nil, "%v", err)
				require.Equal(t, tt.billed, billed)
				require.Equal(t, tt.took, time.Since(midnight))
			})
		})
	}
}
