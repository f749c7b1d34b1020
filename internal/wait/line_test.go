package wait_test

import (
	"context"
	"fmt"
	"math/rand/v2"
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
	line       wait.Line
	triesEarly bool // without that, the Line is a plain lock
	length     time.Duration
	faultEnd   time.Time
	isOpen     atomic.Bool
	attempts   atomic.Int64 // that are under way
}

func (w *hangingWork) attempt(t *testing.T, ctx context.Context) bool {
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

func (w *hangingWork) open(t *testing.T, ctx context.Context) (succeeded bool) {
	hasTurn := w.line.Take(ctx, func(ctx context.Context) bool {
		succeeded = w.triesEarly && w.attempt(t, ctx)
		return succeeded
	})
	if hasTurn {
		succeeded = w.attempt(t, ctx)
		w.line.Pass(succeeded)
	}
	return succeeded
}

// A plannedCall begins some time after the one before it.
type plannedCall struct{ gap, timeout time.Duration }

const never = time.Duration(1<<63 - 1)

// timesOfSuccess returns how long each call has taken to succeed, or never.
func timesOfSuccess(t *testing.T, calls []plannedCall, triesEarly bool) []time.Duration {
	times := make([]time.Duration, len(calls))
	synctest.Test(t, func(t *testing.T) {
		w := hangingWork{triesEarly: triesEarly, length: 320 * time.Millisecond, faultEnd: time.Now().Add(3 * time.Second)}
		var callers sync.WaitGroup
		for i, c := range calls {
			time.Sleep(c.gap)
			callers.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
				defer cancel()
				began := time.Now()
				times[i] = never
				if w.open(t, ctx) {
					times[i] = time.Since(began)
				}
			})
		}
		callers.Wait()
		require.True(t, w.line.TryTake())
	})
	return times
}

func TestNoCallerOfALineIsWorseOffThanAtAPlainLock(t *testing.T) {
	const ms = time.Millisecond
	timeouts := []time.Duration{100 * ms, 300 * ms, 700 * ms, 1000 * ms, 1000 * ms, 1000 * ms, 2000 * ms, time.Hour}
	for seed := range uint64(100) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			calls := make([]plannedCall, 60)
			for i := range calls {
				calls[i].gap = time.Duration(random.Int64N(int64(200 * ms)))
				calls[i].timeout = timeouts[random.IntN(len(timeouts))]
			}
			plain := timesOfSuccess(t, calls, false)
			for i, took := range timesOfSuccess(t, calls, true) {
				require.LessOrEqual(t, took, plain[i], "call %d", i)
			}
		})
	}
}

// Each caller has twice the time that the work takes.
func TestSteadyCallersOfALineRecover(t *testing.T) {
	const ms = time.Millisecond
	for _, gap := range []time.Duration{10 * ms, 100 * ms, 210 * ms, 310 * ms, 330 * ms} {
		t.Run(gap.String(), func(t *testing.T) {
			calls := make([]plannedCall, 6*time.Second/gap)
			for i := range calls {
				calls[i] = plannedCall{gap, 641 * ms}
			}
			afterRecovery := 4500 * ms / gap
			require.NotContains(t, timesOfSuccess(t, calls, true)[afterRecovery:], never)
		})
	}
}

func TestLineSurvivesAPanicInAnEarlyAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var line wait.Line
		require.True(t, line.TryTake())
		line.Pass(false)
		require.True(t, line.TryTake())
		go func() {
			line.Take(t.Context(), nil)
			line.Pass(true)
		}()
		synctest.Wait()
		require.Panics(t, func() { line.Take(t.Context(), func(context.Context) bool { panic("in the store") }) })
		line.Pass(true)
		synctest.Wait()
		require.True(t, line.TryTake())
	})
}
