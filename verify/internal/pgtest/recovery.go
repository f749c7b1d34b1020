//go:build unix

package pgtest

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A Failover is [Pair.FreezePrimary] or [Pair.DemotePrimary].
type Failover func(*Pair, testing.TB) (promoted time.Time)

const (
	callGap     = 50 * time.Millisecond
	steadyCalls = 40 // so many successes in a row show that a client works
)

// RequireRecovery makes 20 calls a second through a failover, whatever the earlier ones do. Their
// numbers count from 0. Calls must succeed again within limit of the promotion, and keep succeeding.
// Unlike an openloop.Stream, the traffic ends as soon as they do.
func (p *Pair) RequireRecovery(t testing.TB, failover Failover, limit time.Duration, call func(number int) error) {
	var calls traffic
	stop := calls.start(call)
	defer stop()
	require.Eventually(t, func() bool { return calls.isSteadyFrom(0) }, time.Minute, callGap, "the calls fail before the failover")
	before := calls.count()
	promoted := failover(p, t)
	after := calls.count()
	for !calls.isSteadyFrom(after) && time.Since(promoted) < limit+10*time.Second {
		time.Sleep(callGap)
	}
	stop()

	last := calls.lastFailure()
	require.GreaterOrEqual(t, last, before, "the failover has made no call fail")
	lastErr := calls.results[last].err
	require.True(t, calls.isSteadyFrom(after), "calls still fail %v after the promotion: %v", time.Since(promoted), lastErr)
	took := calls.results[last+1].ended.Sub(promoted)
	t.Logf("calls succeed again %.1f s after the promotion", took.Seconds())
	require.LessOrEqual(t, took, limit, "the last error: %v", lastErr)
	if p.standby.frozen == nil { // retries can hide a connection that is read-only
		const clients = `SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()`
		require.Zero(t, Value[int](t, p.standby.URL, clients), "connections have stayed on the old primary")
	}
}

// A traffic records the results of calls, in the order of their numbers.
type traffic struct {
	mu      sync.Mutex
	results []result
}

type result struct {
	ended time.Time // zero while the call runs
	err   error
}

// start makes calls until stop is called, which waits for them and may be repeated.
func (tr *traffic) start(call func(number int) error) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var callers sync.WaitGroup
	callers.Go(func() {
		for number := 0; ctx.Err() == nil; number++ {
			tr.begin()
			callers.Go(func() { tr.end(number, call(number)) })
			time.Sleep(callGap)
		}
	})
	return func() {
		cancel()
		callers.Wait()
	}
}

func (tr *traffic) begin() {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.results = append(tr.results, result{})
}

func (tr *traffic) end(number int, err error) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.results[number] = result{time.Now(), err}
}

func (tr *traffic) count() int {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return len(tr.results)
}

// lastFailure returns the highest number of a call that has failed, or -1.
func (tr *traffic) lastFailure() int {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for number, r := range slices.Backward(tr.results) {
		if r.err != nil {
			return number
		}
	}
	return -1
}

// isSteadyFrom reports whether steadyCalls in a row have succeeded, from a number on and after the
// last failure.
func (tr *traffic) isSteadyFrom(number int) bool {
	first := max(number, tr.lastFailure()+1)
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if len(tr.results) < first+steadyCalls {
		return false
	}
	hasNotSucceeded := func(r result) bool { return r.ended.IsZero() || r.err != nil }
	return !slices.ContainsFunc(tr.results[first:first+steadyCalls], hasNotSucceeded)
}
