package wait_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/wait"
)

// A hangingWork opens a session for all callers. An attempt that begins during the fault hangs until its context ends.
type hangingWork struct {
	line     wait.Line
	length   time.Duration
	faultEnd time.Time
	isOpen   atomic.Bool
	attempts atomic.Int64 // that are under way
}

func (w *hangingWork) attempt(ctx context.Context, t *testing.T) bool {
	assert.LessOrEqual(t, w.attempts.Add(1), int64(2))
	defer w.attempts.Add(-1)
	if time.Now().Before(w.faultEnd) {
		<-ctx.Done()
		return false
	}
	if !w.isOpen.Load() && !wait.Slept(ctx, w.length) {
		return false
	}
	w.isOpen.Store(true)
	return true
}

func (w *hangingWork) open(t *testing.T, timeout time.Duration) (succeeded bool) {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	hasTurn := w.line.Take(ctx, func() bool {
		succeeded = w.attempt(ctx, t)
		return succeeded
	})
	if hasTurn {
		succeeded = w.attempt(ctx, t)
		w.line.Pass(succeeded)
	}
	return succeeded
}

// Each caller has twice the time that the work takes.
func TestSteadyCallersOfALineRecover(t *testing.T) {
	const ms = time.Millisecond
	for _, gap := range []time.Duration{10 * ms, 100 * ms, 210 * ms, 310 * ms, 330 * ms} {
		runInBubble(t, gap.String(), func(t *testing.T) {
			w := hangingWork{length: 320 * ms, faultEnd: time.Now().Add(3 * time.Second)}
			succeeded := make([]bool, 6*time.Second/gap)
			var callers sync.WaitGroup
			for i := range succeeded {
				callers.Go(func() { succeeded[i] = w.open(t, 641*ms) })
				time.Sleep(gap)
			}
			callers.Wait()
			require.NotContains(t, succeeded[4500*ms/gap:], false)
		})
	}
}

// failATurn returns when a turn has failed and the next one has begun.
func failATurn(t *testing.T, line *wait.Line) {
	require.True(t, line.TryTake())
	go line.Take(t.Context(), func() bool { return false })
	synctest.Wait()
	line.Pass(false)
}

// triesEarly reports whether a new caller makes an early attempt.
func triesEarly(t *testing.T, line *wait.Line) (tried bool) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	line.Take(ctx, func() bool {
		tried = true
		return false
	})
	return tried
}

func TestOneCallerTriesEarlyAfterEachFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var line wait.Line
		failATurn(t, &line)
		require.True(t, triesEarly(t, &line))
		require.False(t, triesEarly(t, &line))
	})
}

func TestLineForgetsAFailureWhenItIsIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var line wait.Line
		require.True(t, line.TryTake())
		line.Pass(false)
		require.True(t, line.TryTake())
		require.False(t, triesEarly(t, &line))
	})
}

func TestCloseOfALineWaitsForAnEarlyAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var line wait.Line
		failATurn(t, &line)
		go line.Take(t.Context(), func() bool { return wait.Slept(t.Context(), time.Minute) })
		synctest.Wait()
		line.Pass(false)
		began := time.Now()
		line.Close()
		require.Equal(t, time.Minute, time.Since(began))
		require.False(t, triesEarly(t, &line))
	})
}

func TestNoCallerTriesEarlyAfterASuccess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var line wait.Line
		failATurn(t, &line)
		go line.Take(t.Context(), func() bool { return false })
		synctest.Wait()
		line.Pass(true)
		require.False(t, triesEarly(t, &line))
	})
}

func TestCloseOfALineWaitsForTheTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var line wait.Line
		require.True(t, line.TryTake())
		time.AfterFunc(time.Minute, func() { line.Pass(true) })
		began := time.Now()
		line.Close()
		require.Equal(t, time.Minute, time.Since(began))
		require.False(t, line.TryTake())
	})
}
