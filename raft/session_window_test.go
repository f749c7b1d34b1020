package raft

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestFullWindowIsNamedInTheError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w sessionWindow
		start := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, _, err := w.startCommand(ctx)
			return err
		}
		for range MaxOutstanding {
			require.NoError(t, start())
		}
		err := start()
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorContains(t, err, "window of 64 commands is full")
		w.endCommand(1)
		require.NoError(t, start(), "a caller that has left takes no place")
	})
}

// fullWindow returns a window with the commands 1 to MaxOutstanding.
func fullWindow(t *testing.T) *sessionWindow {
	w := &sessionWindow{}
	for range MaxOutstanding {
		_, _, err := w.startCommand(t.Context())
		require.NoError(t, err)
	}
	return w
}

func TestEachFreePlaceAdmitsAWaiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := fullWindow(t)
		var admitted atomic.Int64
		for range 10 {
			go func() {
				if _, _, err := w.startCommand(t.Context()); err == nil {
					admitted.Add(1)
				}
			}()
		}
		synctest.Wait()
		for _, step := range []struct{ ends, admitted uint64 }{{1, 1}, {3, 1}, {4, 1}, {2, 4}} {
			w.endCommand(step.ends)
			synctest.Wait()
			require.EqualValues(t, step.admitted, admitted.Load(), "after command %d", step.ends)
		}
	})
}

func TestAWaiterThatLeavesPassesItsPlaceOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for range 50 {
			w := fullWindow(t)
			leaving, leave := context.WithCancel(t.Context())
			results := make(chan error, 2)
			for _, ctx := range []context.Context{leaving, t.Context()} {
				go func() {
					_, _, err := w.startCommand(ctx)
					results <- err
				}()
			}
			synctest.Wait()
			leave()
			w.endCommand(1)
			synctest.Wait()
			require.Len(t, results, 2)
		}
	})
}

func TestAnOverloadedWindowServesCallersThatHaveTimeLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const command, rounds, overload = 100 * time.Millisecond, 20, 3
		var w sessionWindow
		var inTime atomic.Int64
		var callers sync.WaitGroup
		for range overload * rounds * MaxOutstanding {
			callers.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), 2*command)
				defer cancel()
				seq, _, err := w.startCommand(ctx)
				if err != nil {
					return
				}
				defer w.endCommand(seq)
				time.Sleep(command)
				if ctx.Err() == nil {
					inTime.Add(1)
				}
			})
			time.Sleep(command / overload / MaxOutstanding)
		}
		callers.Wait()
		require.Greater(t, inTime.Load(), int64(rounds*MaxOutstanding*9/10))
	})
}

// With each free place, one impatient caller has given up and a newer one waits.
func TestAPatientWaiterIsServedInAnOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := fullWindow(t)
		start := func(timeout time.Duration) bool {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			_, _, err := w.startCommand(ctx)
			return err == nil
		}
		var served atomic.Bool
		go func() { served.Store(start(time.Hour)) }()
		for seq := range uint64(MaxOutstanding) {
			start(time.Second)
			go start(time.Second)
			synctest.Wait()
			w.endCommand(seq + 1)
			synctest.Wait()
		}
		require.True(t, served.Load())
	})
}
