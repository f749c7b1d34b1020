package parallel

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// idleAfterCalls makes n calls at the same time, and returns how many goroutines are then idle.
func idleAfterCalls(p *Pool, n int) int {
	p.Run(n, func(int) { time.Sleep(time.Millisecond) })
	synctest.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.idle)
}

func TestAPoolKeepsOnlyTheGoroutinesThatItUses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var running sync.WaitGroup
		p := NewPool(t.Context(), &running, 10, AnyOrder)
		for range 2 { // an empty pool begins again
			require.Equal(t, 10, idleAfterCalls(p, 50))
			require.Equal(t, 10, idleAfterCalls(p, 3))
			for start := time.Now(); time.Since(start) < 2*trimInterval; {
				idleAfterCalls(p, 3)
			}
			require.Equal(t, 3, idleAfterCalls(p, 1))
			lastCall := time.Now()
			running.Wait()
			require.LessOrEqual(t, time.Since(lastCall), 2*trimInterval)
		}
	})
}

func TestTheGoroutinesOfAPoolEndWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var running sync.WaitGroup
		ctx, cancel := context.WithCancel(t.Context())
		p := NewPool(ctx, &running, 10, AnyOrder)
		require.Equal(t, 5, idleAfterCalls(p, 5))
		start := time.Now()
		p.Start(func() { time.Sleep(time.Millisecond) })
		cancel()
		running.Wait()
		require.Equal(t, time.Millisecond, time.Since(start))
		require.Zero(t, idleAfterCalls(p, 5))
	})
}

func TestAPoolLosesNoCallWhileItEndsGoroutines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var running sync.WaitGroup
		var started, called atomic.Int32
		p := NewPool(t.Context(), &running, 10, AnyOrder)
		for round := range 300 {
			for range round % 13 {
				started.Add(1)
				p.Start(func() { called.Add(1) })
			}
			time.Sleep(trimInterval)
		}
		running.Wait()
		require.Equal(t, started.Load(), called.Load())
	})
}
