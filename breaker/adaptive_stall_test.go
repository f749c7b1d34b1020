package breaker_test

import (
	"context"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
)

// lostAfterStall sends 200 calls a second to a service without a bottleneck. They take 100 ms on average,
// so 20 are in flight. The service stalls for 20 s. The result counts the lost calls of the next 10 s.
func lostAfterStall(t *testing.T, minLimit int) int64 {
	var lost atomic.Int64
	synctest.Test(t, func(t *testing.T) {
		guard := newAdaptive(t, breaker.AdaptiveConfig{
			Algorithm: breaker.Gradient{MaxLatency: 500 * time.Millisecond}, WaitFor: 3 * time.Second, Waiting: 10_000, Min: minLimit,
		})
		stallBegins, stallEnds := time.Now().Add(2*time.Second), time.Now().Add(22*time.Second)
		serve := func(ctx context.Context, work time.Duration) error {
			if time.Now().After(stallBegins) {
				work += max(0, time.Until(stallEnds))
			}
			select {
			case <-time.After(work):
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		random := rand.New(rand.NewPCG(1, 1))
		var calls sync.WaitGroup
		for time.Since(stallEnds) < 10*time.Second {
			work := time.Duration(math.Exp(random.NormFloat64()-0.5) * float64(100*time.Millisecond))
			afterStall := time.Now().After(stallEnds)
			calls.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				defer cancel()
				err := breaker.Run(ctx, guard, func(ctx context.Context) error { return serve(ctx, work) })
				if err != nil && afterStall {
					lost.Add(1)
				}
			})
			time.Sleep(time.Duration(random.ExpFloat64() * float64(5*time.Millisecond)))
		}
		calls.Wait()
	})
	return lost.Load()
}

// Without Min, about 650 calls are lost: docs/known-faults.md#adaptive-refuses-calls
func TestMinShortensTheRecoveryFromAStall(t *testing.T) {
	lost := lostAfterStall(t, 20)
	t.Logf("%d of about 2000 calls are lost", lost)
	require.Less(t, lost, int64(200))
}
