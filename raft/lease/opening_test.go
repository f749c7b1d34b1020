package lease

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport/sim"
)

// This file tests calls that wait while another one opens the session. verify/recovery tests that they
// recover from faults.

// withFarClient calls f with a process that has no session yet, on links of 40 ms.
func withFarClient(t *testing.T, f func(t *testing.T, w *world, l *Leases)) {
	simulate(t, sim.Config{Faults: sim.Faults{Delay: sim.Constant(40 * time.Millisecond)}}, func(t *testing.T, w *world) {
		w.leader()
		f(t, w, w.connect("client"))
	})
}

// acquireSteadily acquires and releases another lease after each gap, and returns the error of each call.
func acquireSteadily(l *Leases, calls int, gap, timeout time.Duration) []error {
	errs := make([]error, calls)
	var callers sync.WaitGroup
	for i := range errs {
		callers.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), timeout)
			defer cancel()
			var held *Lease
			if held, errs[i] = l.Acquire(ctx, fmt.Sprint(i)); errs[i] == nil {
				held.Release()
			}
		})
		time.Sleep(gap)
	}
	callers.Wait()
	return errs
}

// The timeout of the requests is enough for a lease, but not to open a session as well.
func TestCallWithoutATimeoutOpensTheSessionBesideShortOnes(t *testing.T) {
	withFarClient(t, func(t *testing.T, _ *world, l *Leases) {
		var acquired atomic.Bool
		time.AfterFunc(1100*time.Millisecond, func() {
			_, err := l.Acquire(context.Background(), "job")
			acquired.Store(err == nil)
		})
		errs := acquireSteadily(l, 25, 200*time.Millisecond, 250*time.Millisecond)
		require.ErrorIs(t, errs[0], context.DeadlineExceeded)
		require.True(t, acquired.Load())
		require.Contains(t, errs[len(errs)-3:], nil) // two of four calls wait too long behind a release
	})
}

func TestCallsThatWaitForTheSessionNameTheMissingLeader(t *testing.T) {
	withFarClient(t, func(t *testing.T, w *world, l *Leases) {
		w.Partition(group, []string{"client"})
		for _, err := range acquireSteadily(l, 50, 100*time.Millisecond, 2*time.Second) {
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.NotErrorIs(t, err, context.Canceled)
			require.ErrorContains(t, err, "found no leader")
		}
	})
}

func TestCloseEndsTheCallsThatWaitForTheSession(t *testing.T) {
	withFarClient(t, func(t *testing.T, w *world, l *Leases) {
		w.Partition(group, []string{"client"})
		start := time.Now()
		time.AfterFunc(time.Second, func() { _ = l.Close() })
		for _, err := range acquireSteadily(l, 50, time.Millisecond, time.Hour) {
			require.ErrorIs(t, err, ErrClosed)
		}
		require.Equal(t, time.Second, time.Since(start))
		require.ErrorIs(t, acquireSteadily(l, 1, 0, time.Hour)[0], ErrClosed)
	})
}

func TestWaitingCallsShareOneSession(t *testing.T) {
	withFarClient(t, func(t *testing.T, w *world, l *Leases) {
		require.NoError(t, errors.Join(acquireSteadily(l, 50, time.Millisecond, time.Minute)...))
		require.Equal(t, 1, w.of(w.leader()).Stats().GroupSessions)
	})
}

// The first call needs a timeout, as the comment of Config.CheckReady says.
func TestHangingCheckEndsWithTheCallThatOpensTheSession(t *testing.T) {
	withFarClient(t, func(t *testing.T, w *world, _ *Leases) {
		l := w.of("c")
		var checks atomic.Int64
		l.readiness.check = func(ctx context.Context) error {
			if checks.Add(1) == 1 {
				<-ctx.Done()
			}
			return ctx.Err()
		}
		errs := acquireSteadily(l, 5, time.Second, 2*time.Second)
		require.ErrorIs(t, errs[0], context.DeadlineExceeded)
		require.NoError(t, errs[len(errs)-1])
	})
}

// checkThatHangsFor returns a check whose calls never get an answer if they begin during the fault.
func checkThatHangsFor(fault time.Duration) func(context.Context) error {
	faultEnd := time.Now().Add(fault)
	return func(ctx context.Context) error {
		if time.Now().Before(faultEnd) {
			<-ctx.Done()
		}
		return ctx.Err()
	}
}

// The caller arrives so late that its turn comes after the fault.
func TestCallerWithoutADeadlineDelaysNoRecoveryFromAHangingCheck(t *testing.T) {
	for _, fault := range []time.Duration{1250 * time.Millisecond, 2650 * time.Millisecond} {
		t.Run(fault.String(), func(t *testing.T) {
			withFarClient(t, func(t *testing.T, w *world, _ *Leases) {
				l := w.of("c")
				l.readiness.check = checkThatHangsFor(fault)
				var acquired atomic.Bool
				time.AfterFunc(fault-499*time.Millisecond, func() {
					_, err := l.Acquire(context.Background(), "job")
					acquired.Store(err == nil)
				})
				errs := acquireSteadily(l, 70, 100*time.Millisecond, time.Second)
				require.True(t, acquired.Load())
				require.Equal(t, make([]error, 20), errs[50:])
			})
		})
	}
}

func TestHangingCheckOfACallThatPassesTheOthersEnds(t *testing.T) {
	withFarClient(t, func(t *testing.T, w *world, _ *Leases) {
		l := w.of("c")
		l.readiness.check = checkThatHangsFor(1500 * time.Millisecond)
		go acquireSteadily(l, 3, 300*time.Millisecond, time.Second)
		time.Sleep(1100 * time.Millisecond) // the first call has failed
		began := time.Now()
		require.NoError(t, acquireSteadily(l, 1, 0, time.Hour)[0])
		require.Less(t, time.Since(began), 3*time.Second)
	})
}
