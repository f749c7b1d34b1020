package raft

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

// runInWindow holds a place for 640 ms, so a window completes 100 commands a second.
func runInWindow(t *testing.T, w *sessionWindow, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	return holdPlace(ctx, t, w)
}

// runUntilCancelled is like runInWindow for a caller whose context has no deadline.
func runUntilCancelled(t *testing.T, w *sessionWindow, timeout time.Duration) error {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	defer time.AfterFunc(timeout, cancel).Stop()
	return holdPlace(ctx, t, w)
}

func holdPlace(ctx context.Context, t *testing.T, w *sessionWindow) error {
	seq, lowest, err := w.startCommand(ctx)
	if err != nil {
		return err
	}
	defer w.endCommand(ctx, seq)
	assert.Less(t, seq-lowest, uint64(MaxOutstanding))
	return wait.Sleep(ctx, 640*time.Millisecond)
}

func TestFullWindowIsNamedInTheError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w sessionWindow
		for range MaxOutstanding {
			w.takeNumber()
		}
		err := runInWindow(t, &w, time.Second)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorContains(t, err, "window of 64 commands is full")
		w.endCommand(t.Context(), 1)
		require.NoError(t, runInWindow(t, &w, time.Second), "a caller that has left takes no place")
	})
}

type windowCaller func(*testing.T, *sessionWindow, time.Duration) error

func forEachWindowCaller(t *testing.T, test func(*testing.T, windowCaller)) {
	for name, run := range map[string]windowCaller{"deadline": runInWindow, "cancellation": runUntilCancelled} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, run) })
		})
	}
}

func TestWindowCompletesCommandsInAnOverload(t *testing.T) {
	forEachWindowCaller(t, func(t *testing.T, run windowCaller) {
		var w sessionWindow
		var calls sync.WaitGroup
		var completed atomic.Int64
		calls.Go(func() {
			time.Sleep(5 * time.Second)
			assert.NoError(t, run(t, &w, 5*time.Second), "a caller with more time gets a place")
		})
		for range 30 * 200 {
			calls.Go(func() {
				if run(t, &w, 2*time.Second) == nil {
					completed.Add(1)
				}
			})
			time.Sleep(5 * time.Millisecond)
		}
		calls.Wait()
		require.Greater(t, completed.Load(), int64(30*90))
	})
}

// In the order of arrival, a command takes up to 4.5 s.
func TestWindowStarvesNoWorker(t *testing.T) {
	forEachWindowCaller(t, func(t *testing.T, run windowCaller) {
		var w sessionWindow
		var workers sync.WaitGroup
		var failed atomic.Int64
		for range 400 {
			workers.Go(func() {
				for range 5 {
					if run(t, &w, 7*time.Second) != nil {
						failed.Add(1)
					}
				}
			})
		}
		time.Sleep(time.Second)
		assert.Error(t, run(t, &w, time.Millisecond), "one impatient caller changes the order only briefly")
		workers.Wait()
		require.Zero(t, failed.Load())
	})
}
