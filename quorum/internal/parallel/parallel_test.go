package parallel_test

import (
	"errors"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/quorum/internal/parallel"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestEachCallsForEachElementOrSaysWhyNot(t *testing.T) {
	failure := errors.New("failure")
	calls := make([]int, 3000)
	err := parallel.Each(calls, func(i, _ int) error {
		calls[i]++
		return failure
	})
	require.ErrorIs(t, err, failure)
	require.Equal(t, slices.Repeat([]int{1}, len(calls)), calls)

	err = parallel.Each(calls, func(i, _ int) error {
		if i == 7 {
			runtime.Goexit()
		}
		return nil
	})
	require.ErrorIs(t, err, parallel.ErrExited)
}

func TestOnlyAFixedOrderTakesTime(t *testing.T) {
	const n = 100
	ways := map[string]func(order parallel.Order, pool *parallel.Pool, f func(i int)){
		"EachInOrder": func(order parallel.Order, _ *parallel.Pool, f func(i int)) {
			_ = parallel.EachInOrder(order, make([]int, n), func(i, _ int) error {
				f(i)
				return nil
			})
		},
		"Run": func(_ parallel.Order, pool *parallel.Pool, f func(i int)) { pool.Run(n, f) },
		"InSequence": func(order parallel.Order, pool *parallel.Pool, f func(i int)) {
			order.InSequence(n, func(i int) { pool.Start(func() { f(i) }) })
		},
	}
	for name, run := range ways {
		for order, step := range map[parallel.Order]time.Duration{parallel.AnyOrder: 0, parallel.FixedOrder: 1} {
			synctest.Test(t, func(t *testing.T) {
				var running sync.WaitGroup
				start, ranAfter := time.Now(), slices.Repeat([]time.Duration{-1}, n)
				run(order, parallel.NewPool(t.Context(), &running, 4, order), func(i int) { ranAfter[i] = time.Since(start) })
				running.Wait()
				for i, got := range ranAfter {
					require.Equal(t, time.Duration(i)*step, got, name)
				}
			})
		}
	}
}

func TestSlowCallsRunInParallelAfterTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start, calls := time.Now(), make([]int, 10)
		parallel.InSequenceUnlessSlow(len(calls), time.Millisecond, func(i int) {
			calls[i]++
			time.Sleep(time.Second)
		})
		require.Equal(t, slices.Repeat([]int{1}, len(calls)), calls)
		require.Equal(t, time.Second+time.Millisecond, time.Since(start))
	})
}
