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
	seq, lowest, err := w.startCommand(ctx)
	if err != nil {
		return err
	}
	defer w.endCommand(seq)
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
		w.endCommand(1)
		require.NoError(t, runInWindow(t, &w, time.Second), "a caller that has left takes no place")
	})
}

func TestWindowCompletesCommandsInAnOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w sessionWindow
		var calls sync.WaitGroup
		var completed atomic.Int64
		calls.Go(func() {
			time.Sleep(5 * time.Second)
			assert.NoError(t, runInWindow(t, &w, 5*time.Second), "a caller with more time gets a place")
		})
		for range 30 * 200 {
			calls.Go(func() {
				if runInWindow(t, &w, 2*time.Second) == nil {
					completed.Add(1)
				}
			})
			time.Sleep(5 * time.Millisecond)
		}
		calls.Wait()
		require.Greater(t, completed.Load(), int64(30*90))
	})
}
