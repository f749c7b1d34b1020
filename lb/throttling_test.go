package lb_test

import (
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/callerror"
	"github.com/parley-go/parley/lb"
)

func TestBackendThatRejectsLosesCallsUntilItRecovers(t *testing.T) {
	for _, policy := range []lb.Policy{lb.LatencyAware{}, lb.LeastConnections{}, lb.PowerOfTwo{}} {
		for _, rejection := range []error{&lb.StatusError{Code: 429}, callerror.Throttled(io.EOF)} {
			c := newClock()
			b := newBalancer(t, lb.Config{Policy: policy, Now: c.now, Seed: 1}, backends(3)...)
			var running []lb.Pick
			share := func(rejects bool) float64 {
				calls := 0
				for range 3000 {
					c.advance(5 * time.Millisecond)
					p := pick(t, b, lb.Request{})
					if p.Backend().Name == "b0" {
						calls++
						if rejects {
							p.Done(rejection)
						}
					}
					if running = append(running, p); len(running) > 10 {
						running[0].Done(nil)
						running = running[1:]
					}
				}
				return float64(calls) / 3000
			}
			require.Less(t, share(true), 0.02, "%v, %v", policy, rejection)
			require.Greater(t, share(false), 0.25, "%v, %v", policy, rejection)
			require.Zero(t, b.Stats().Ejections)
		}
	}
}

func TestSuccessEndsTheThrottling(t *testing.T) {
	for _, policy := range []lb.Policy{lb.LeastConnections{}, lb.PowerOfTwo{}} {
		c := newClock()
		b := newBalancer(t, lb.Config{Policy: policy, Now: c.now, Seed: 1}, backends(2)...)
		var running []lb.Pick // on b0
		for range 40 {
			if p := pick(t, b, lb.Request{}); p.Backend().Name == "b0" {
				running = append(running, p)
			}
		}
		tooMany := &lb.StatusError{Code: 429}
		for i := range 15 {
			running[i].Done(tooMany)
		}
		next := func() string {
			p := pick(t, b, lb.Request{})
			return p.Backend().Name
		}
		require.Equal(t, "b1", next(), "%v", policy)
		running[15].Done(nil)
		require.Equal(t, "b0", next(), "%v: the backend with fewer calls is no longer avoided", policy)
		running[16].Done(tooMany)
		c.advance(2 * time.Millisecond)
		require.Equal(t, "b0", next(), "%v: the time begins at 1 ms again", policy)
	}
}
