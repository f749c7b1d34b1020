package lb_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/lb"
)

// These tests are about the time for which the default policy avoids a backend after a failure.

// A guardedClient has the balancer and the breakers of the package comment, and calls at random times.
type guardedClient struct {
	backends, inZone int
	disableEjection  bool
	perSecond        float64
	isBroken         func(backend int, at time.Duration) bool
	from, to         time.Duration // the calls that begin between these times count
}

// run returns the share of the calls that each backend has served.
func (c guardedClient) run(t *testing.T, seed uint64) []float64 {
	served := make([]float64, c.backends)
	var calls float64
	synctest.Test(t, func(t *testing.T) {
		bs := backends(c.backends)
		for i := range bs {
			bs[i].Data = i
		}
		for i := range c.inZone {
			bs[i].Zone = "here"
		}
		b := newBalancer(t, lb.Config{Seed: seed, Zone: "here", DisableEjection: c.disableEjection}, bs...)
		breakers, err := breaker.NewKeyed[string](breaker.KeyedConfig{
			Breaker: breaker.Config{Seed: seed},
		})
		require.NoError(t, err)

		var mu sync.Mutex
		var running sync.WaitGroup
		random := rand.New(rand.NewPCG(seed, 1))
		began := time.Now()
		for at := time.Duration(0); at < c.to; at = time.Since(began) {
			work := 50*time.Millisecond + time.Duration(random.Int64N(int64(100*time.Millisecond)))
			running.Go(func() {
				backend, err := lb.Do(t.Context(), b, lb.Request{}, func(ctx context.Context, be lb.Backend) (int, error) {
					return breaker.Do(ctx, breakers.Get(be.Name), func(context.Context) (int, error) {
						return c.answer(be.Data.(int), at, work)
					})
				})
				if at < c.from {
					return
				}
				mu.Lock()
				defer mu.Unlock()
				calls++
				if err == nil {
					served[backend]++
				}
			})
			time.Sleep(time.Duration(random.ExpFloat64() / c.perSecond * float64(time.Second)))
		}
		running.Wait()
	})
	for i := range served {
		served[i] /= calls
	}
	return served
}

func (c guardedClient) answer(backend int, at, work time.Duration) (int, error) {
	if c.isBroken(backend, at) {
		time.Sleep(time.Millisecond)
		return backend, errService
	}
	time.Sleep(work)
	return backend, nil
}

func TestNoBackendStaysIdleAfterAnOutageOfAllInUse(t *testing.T) {
	for name, tt := range map[string]struct {
		size            int
		disableEjection bool
		from            time.Duration
		share           float64
	}{
		"whole pool, only breakers": {2, true, 14 * time.Second, 0.05},
		"own zone, only breakers":   {6, true, 14 * time.Second, 0.05},
		"whole pool":                {2, false, 14 * time.Second, 0.05},
		"own zone":                  {6, false, 18 * time.Second, 0.15}, // a probe and a slow start come first
	} {
		t.Run(name, func(t *testing.T) {
			c := guardedClient{
				backends: tt.size, inZone: 2, disableEjection: tt.disableEjection, perSecond: 80, from: tt.from, to: tt.from + 3*time.Second,
				isBroken: func(backend int, at time.Duration) bool {
					return backend < 2 && at > 2*time.Second && at < 12*time.Second
				},
			}
			for seed := range uint64(15) {
				served := c.run(t, seed+1)
				require.Greater(t, min(served[0], served[1]), tt.share, "seed %d", seed+1)
			}
		})
	}
}

func TestQuietClientRarelyTriesBrokenBackends(t *testing.T) {
	for _, row := range []struct {
		broken, backends int
		perSecond, want  float64
	}{
		{1, 3, 1, 0.94},
		{8, 24, 2, 0.88}, // all backends from which the policy estimates the rate of calls
	} {
		t.Run(fmt.Sprint(row.broken, " of ", row.backends), func(t *testing.T) {
			c := guardedClient{
				backends: row.backends, inZone: row.backends, perSecond: row.perSecond, from: time.Minute, to: 10 * time.Minute,
				isBroken: func(backend int, at time.Duration) bool { return backend < row.broken && at > time.Minute },
			}
			var succeeded float64
			for _, share := range c.run(t, 1) {
				succeeded += share
			}
			require.Greater(t, succeeded, row.want)
		})
	}
}
