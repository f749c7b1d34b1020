package ratelimit_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/ratelimit"
)

// A hangingStore never answers a call that begins before faultEnd, like a client whose connection is dead.
type hangingStore struct {
	ratelimit.Store
	faultEnd time.Time
}

func newHangingStore(t *testing.T, fault, roundTrip time.Duration) hangingStore {
	return hangingStore{newRemoteBucket(t, ratelimit.Per(1000, time.Second), 1000, roundTrip), time.Now().Add(fault)}
}

func (s hangingStore) Take(ctx context.Context, key string, n int) (ratelimit.Decision, error) {
	if time.Now().Before(s.faultEnd) {
		<-ctx.Done()
		return ratelimit.Decision{}, ctx.Err()
	}
	return s.Store.Take(ctx, key, n)
}

// waitSteadily calls Wait with a timeout of a second after each gap, and returns the error of each call.
func waitSteadily(t *testing.T, w *ratelimit.StoreWaiter, calls int, gap time.Duration) []error {
	errs := make([]error, calls)
	var callers sync.WaitGroup
	for i := range errs {
		callers.Go(func() { errs[i] = w.Wait(timeoutOf(t, time.Second)) })
		time.Sleep(gap)
	}
	callers.Wait()
	return errs
}

// The first caller in the queue has less time left than a round trip takes.
func TestWaiterRecoversAfterTheStoreHasHung(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := ratelimit.NewWaiter(newHangingStore(t, 3*time.Second, 80*ms), "k", 0)
		errs := waitSteadily(t, w, 200, 30*ms)
		require.Equal(t, make([]error, 50), errs[150:])
	})
}

// The caller arrives so late that its turn comes after the fault. An earlier one would hang in its turn:
// docs/known-faults.md#hanging-function-delays-a-recovery
func TestCallerWithoutADeadlineDelaysNoRecovery(t *testing.T) {
	for fault := 2000 * ms; fault <= 3000*ms; fault += 250 * ms {
		runInBubble(t, fault.String(), func(t *testing.T) {
			w := ratelimit.NewWaiter(newHangingStore(t, fault, ms), "k", 0)
			result := make(chan error, 1)
			time.AfterFunc(fault-499*ms, func() { result <- w.Wait(cancelledAfter(t, time.Minute)) })
			errs := waitSteadily(t, w, 200, 30*ms)
			require.NoError(t, <-result)
			require.Equal(t, make([]error, 100), errs[100:])
		})
	}
}

func TestMaxWaitEndsACallThatPassesTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := ratelimit.NewWaiter(newHangingStore(t, time.Hour, ms), "k", time.Second)
		var callers sync.WaitGroup
		for _, timeout := range []time.Duration{100 * ms, time.Minute, time.Minute} {
			callers.Go(func() { assert.Error(t, w.Wait(timeoutOf(t, timeout))) })
			time.Sleep(10 * ms)
		}
		time.Sleep(100 * ms)
		began := time.Now()
		require.ErrorIs(t, w.Wait(t.Context()), ratelimit.ErrLimited)
		require.Equal(t, time.Second, time.Since(began))
		callers.Wait()
	})
}
