package ratelimit_test

import (
	"context"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/ratelimit"
)

// A pooledStore has a pool of connections, like a client of Redis. A call that gets no connection
// within a second fails, or fails open.
type pooledStore struct {
	ratelimit.Store
	connections chan struct{}
	failOpen    bool
}

func (s pooledStore) Take(ctx context.Context, key string, n int) (ratelimit.Decision, error) {
	select {
	case s.connections <- struct{}{}:
		defer func() { <-s.connections }()
		return s.Store.Take(ctx, key, n)
	case <-time.After(time.Second):
	}
	if s.failOpen {
		return ratelimit.Decision{Allowed: true}, nil
	}
	return ratelimit.Decision{}, os.ErrDeadlineExceeded
}

// runBatch starts a goroutine for each job, and counts the jobs that pass or fail until ctx ends.
func runBatch(ctx context.Context, store ratelimit.Store, jobs int) (passed, failed int) {
	w := ratelimit.NewWaiter(store, "k", 0)
	var passes, failures atomic.Int64
	var wg sync.WaitGroup
	for range jobs {
		wg.Go(func() {
			if err := w.Wait(ctx); err == nil {
				passes.Add(1)
			} else if ctx.Err() == nil {
				failures.Add(1)
			}
		})
		time.Sleep(10 * time.Microsecond) // stands for the start of a goroutine
	}
	wg.Wait()
	return int(passes.Load()), int(failures.Load())
}

// The pool serves 500 calls within its timeout.
func TestLongQueueDoesNotTimeOutAHealthyStore(t *testing.T) {
	for name, failOpen := range map[string]bool{"fails closed": false, "fails open": true} {
		runInBubble(t, name, func(t *testing.T) {
			bucket := newRemoteBucket(t, ratelimit.Per(1, time.Hour), 1500, 10*ms)
			store := pooledStore{Store: bucket, connections: make(chan struct{}, 5), failOpen: failOpen}
			passed, failed := runBatch(cancelledAfter(t, 10*time.Second), store, 2000)
			require.Zero(t, failed)
			require.Equal(t, 1500, passed)
		})
	}
}

func TestLongQueueFailsTogetherInAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		withoutConnections := pooledStore{}
		_, failed := runBatch(cancelledAfter(t, 2500*ms), withoutConnections, 1000)
		require.Equal(t, 1000, failed, "after two timeouts of the store")
	})
}

// An unevenStore always has tokens, and answers one chosen call late, as after a lost packet.
type unevenStore struct {
	calls    atomic.Int64
	slowCall int64
}

func (s *unevenStore) Take(context.Context, string, int) (ratelimit.Decision, error) {
	if s.calls.Add(1) == s.slowCall {
		time.Sleep(time.Second)
	}
	time.Sleep(2 * ms)
	return ratelimit.Decision{Allowed: true, Limit: ratelimit.Per(10_000, time.Second), Burst: 10_000, Remaining: 9000}, nil
}

// The slow call is one of those around the bound.
func TestOneSlowCallDoesNotDelayALongQueue(t *testing.T) {
	for slowCall := int64(255); slowCall <= 259; slowCall++ {
		runInBubble(t, strconv.FormatInt(slowCall, 10), func(t *testing.T) {
			w := ratelimit.NewWaiter(&unevenStore{slowCall: slowCall}, "k", 20*ms)
			require.Equal(t, 1000, countConcurrently(1000, func(int) bool { return w.Wait(t.Context()) == nil }))
		})
	}
}

// A round trip lasts for 25 tokens.
func TestDistantStoreGivesItsWholeLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := ratelimit.NewWaiter(newRemoteBucket(t, ratelimit.Per(5000, time.Second), 100, 5*ms), "k", 0)
		ctx := cancelledAfter(t, time.Second)
		var passed atomic.Int64
		var wg sync.WaitGroup
		for range 200 {
			wg.Go(func() {
				for w.Wait(ctx) == nil {
					passed.Add(1)
				}
			})
		}
		wg.Wait()
		require.InDelta(t, 5000, passed.Load(), 300)
	})
}

func TestCallerThatCancelsItsSleepLeavesTheOthersInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := ratelimit.NewWaiter(newRemoteBucket(t, ratelimit.Per(1, time.Second), 1, ms), "k", 0)
		require.NoError(t, w.Wait(t.Context()))
		var callers sync.WaitGroup
		errs := make([]error, 3)
		for i, ctx := range []context.Context{cancelledAfter(t, 500*ms), cancelledAfter(t, 1500*ms), t.Context()} {
			callers.Go(func() { errs[i] = w.Wait(ctx) })
			time.Sleep(10 * ms)
		}
		callers.Wait()
		require.ErrorIs(t, errs[0], context.Canceled)
		require.Equal(t, []error{nil, nil}, errs[1:])
	})
}
