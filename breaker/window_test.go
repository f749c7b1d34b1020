package breaker_test

import (
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
)

// callConcurrently makes 20,000 calls from 1,000 goroutines. 6,000 of them fail.
func callConcurrently(t *testing.T, b *breaker.Breaker) {
	var wg sync.WaitGroup
	for i := range 1000 {
		wg.Go(func() {
			for j := range 20 {
				if (i+j)%10 < 3 {
					do(t, b, 1, fail)
				} else {
					do(t, b, 1, succeed)
				}
			}
		})
	}
	wg.Wait()
}

func TestCallWindowCountsConcurrentCalls(t *testing.T) {
	b := newBreaker(t, breaker.Config{WindowCalls: 20_000, FailureRate: 1})
	callConcurrently(t, b)
	want := breaker.Stats{Generation: 1, Successes: 14_000, Failures: 6000, WindowCalls: 20_000, WindowFailures: 6000}
	require.Equal(t, want, b.Stats())

	b = newBreaker(t, breaker.Config{WindowCalls: 64, MinimumCalls: 64, FailureRate: 1})
	callConcurrently(t, b)
	do(t, b, 64, succeed)
	require.Equal(t, breaker.Stats{Generation: 1, Successes: 14_064, Failures: 6000, WindowCalls: 64}, b.Stats())
}

// Successes skip a full window of successes. That must hide no slow call, and keep no failure in it.
func TestCallWindowCountsExactlyAroundRunsOfSuccesses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 10
		b := newBreaker(t, breaker.Config{WindowCalls: size, SlowAfter: time.Second})
		successes := strings.Repeat(".", 2*size+3)
		calls := successes + "f" + successes + "s" + successes + "s..f" + successes
		for i, kind := range calls {
			switch kind {
			case 'f':
				do(t, b, 1, fail)
			case 's':
				do(t, b, 1, sleeping(2*time.Second))
			default:
				do(t, b, 1, succeed)
			}
			recent := calls[max(0, i+1-size) : i+1]
			s := b.Stats()
			require.Equal(t, len(recent), s.WindowCalls, recent)
			require.Equal(t, strings.Count(recent, "f"), s.WindowFailures, recent)
			require.Equal(t, strings.Count(recent, "s"), s.WindowSlow, recent)
		}
	})
}

func TestTimeWindowCountsConcurrentCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBreaker(t, breaker.Config{WindowTime: time.Hour, FailureRate: 1})
		callConcurrently(t, b)
		want := breaker.Stats{Generation: 1, Successes: 14_000, Failures: 6000, WindowCalls: 20_000, WindowFailures: 6000}
		require.Equal(t, want, b.Stats())
		time.Sleep(time.Hour)
		require.Equal(t, breaker.Stats{Generation: 1, Successes: 14_000, Failures: 6000}, b.Stats())
	})
}

func TestTimeWindowMovesDuringConcurrentCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBreaker(t, breaker.Config{WindowTime: 10 * time.Millisecond, FailureRate: 1, MinimumCalls: 1 << 30})
		var wg sync.WaitGroup
		for i := range 100 {
			wg.Go(func() {
				for range 100 {
					do(t, b, 1, sleeping(time.Duration(i)*100*time.Microsecond))
					do(t, b, 1, fail)
				}
			})
		}
		wg.Wait()
		time.Sleep(10 * time.Millisecond)
		s := b.Stats()
		require.EqualValues(t, 10_000, s.Failures)
		require.Zero(t, s.WindowCalls)
		require.Zero(t, s.WindowFailures)
	})
}
