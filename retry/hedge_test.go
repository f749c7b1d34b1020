package retry_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/retry"
)

// A reply is what a service does with one call.
type reply struct {
	takes          time.Duration
	value          string
	err            error
	ignoresContext bool
}

// A service answers each call with the next reply.
type service struct {
	replies []reply

	mu       sync.Mutex
	begun    []time.Duration // when each call began
	contexts []context.Context
	begin    time.Time
}

func serve(replies ...reply) *service { return &service{replies: replies, begin: time.Now()} }

func (s *service) call(ctx context.Context) (string, error) {
	s.mu.Lock()
	r := s.replies[len(s.begun)]
	s.begun = append(s.begun, since(s.begin))
	s.contexts = append(s.contexts, ctx)
	s.mu.Unlock()
	done := ctx.Done()
	if r.ignoresContext {
		done = nil
	}
	select {
	case <-time.After(r.takes):
		return r.value, r.err
	case <-done:
		return r.value, context.Cause(ctx)
	}
}

func TestFastCallIsNotHedged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := serve(reply{takes: 99 * ms, value: "a"})
		value, err := retry.Hedge(t.Context(), retry.HedgePolicy{}, s.call)
		require.NoError(t, err)
		require.Equal(t, "a", value)
		require.Equal(t, 99*ms, since(s.begin))
		require.Len(t, s.begun, 1)
	})
}

func TestHedgeReturnsTheFasterResultAndCancelsTheOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := serve(reply{takes: time.Hour, value: "a"}, reply{takes: 30 * ms, value: "b"})
		value, err := retry.Hedge(t.Context(), retry.HedgePolicy{After: 20 * ms}, s.call)
		require.NoError(t, err)
		require.Equal(t, "b", value)
		require.Equal(t, 50*ms, since(s.begin))
		require.Equal(t, []time.Duration{0, 20 * ms}, s.begun)
		require.Error(t, s.contexts[0].Err())
		require.ErrorContains(t, context.Cause(s.contexts[0]), "another call was faster")
		require.Error(t, s.contexts[1].Err(), "the context must end with Hedge")
	})
}

func TestHedgesBeginOneDelayApart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := reply{takes: time.Second, err: errDown}
		s := serve(slow, slow, slow, slow)
		_, err := retry.Hedge(t.Context(), retry.HedgePolicy{After: 20 * ms, Attempts: 4}, s.call)
		require.Equal(t, []time.Duration{0, 20 * ms, 40 * ms, 60 * ms}, s.begun)
		require.Equal(t, 1060*ms, since(s.begin))
		require.ErrorIs(t, err, errDown)
		require.ErrorIs(t, err, retry.ErrAttempts)
		require.Equal(t, 4, asExhausted(t, err).Attempts)
	})
}

func TestNextCallBeginsAtOnceAfterAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := serve(reply{takes: 5 * ms, err: errDown}, reply{takes: 5 * ms, value: "b"})
		value, err := retry.Hedge(t.Context(), retry.HedgePolicy{}, s.call)
		require.NoError(t, err)
		require.Equal(t, "b", value)
		require.Equal(t, 10*ms, since(s.begin))
	})
}

func TestFirstCallContinuesAfterAHedgeHasFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := serve(reply{takes: 300 * ms, value: "a"}, reply{takes: ms, err: errDown})
		value, err := retry.Hedge(t.Context(), retry.HedgePolicy{}, s.call)
		require.NoError(t, err)
		require.Equal(t, "a", value)
		require.Equal(t, 300*ms, since(s.begin))
	})
}

func TestPermanentErrorEndsTheHedge(t *testing.T) {
	never := func(error) bool { return false }
	for name, c := range map[string]struct {
		policy retry.HedgePolicy
		err    error
	}{
		"permanent":     {retry.HedgePolicy{}, retry.Permanent(errDown)},
		"not retryable": {retry.HedgePolicy{Retryable: never}, errDown},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := serve(reply{takes: time.Hour}, reply{takes: ms, value: "why", err: c.err})
				value, err := retry.Hedge(t.Context(), c.policy, s.call)
				require.True(t, err == errDown, "want the same error, got %#v", err)
				require.Equal(t, "why", value)
				require.Equal(t, 101*ms, since(s.begin))
			})
		})
	}
}

func TestAfterDelaysTheNextHedge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := serve(reply{takes: 10 * ms, err: retry.After(errDown, time.Second)}, reply{value: "b"})
		_, err := retry.Hedge(t.Context(), retry.HedgePolicy{}, s.call)
		require.NoError(t, err)
		require.Equal(t, []time.Duration{0, 1010 * ms}, s.begun)

		// The failure of another call does not shorten the wait.
		s = serve(reply{takes: 200 * ms, err: errDown}, reply{takes: ms, err: retry.After(errDown, time.Second)}, reply{value: "c"})
		_, err = retry.Hedge(t.Context(), retry.HedgePolicy{Attempts: 3}, s.call)
		require.NoError(t, err)
		require.Equal(t, []time.Duration{0, 100 * ms, 1101 * ms}, s.begun)
	})
}

func TestHedgeGivesUpIfTheServiceAsksForTooLongAWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := serve(reply{takes: 10 * ms, err: retry.After(errDown, time.Hour)})
		_, err := retry.Hedge(t.Context(), retry.HedgePolicy{}, s.call)
		require.ErrorIs(t, err, retry.ErrRetryAfter)
		require.Equal(t, 10*ms, since(s.begin))

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		s = serve(reply{takes: 10 * ms, err: retry.After(errDown, time.Minute)})
		_, err = retry.Hedge(ctx, retry.HedgePolicy{}, s.call)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorIs(t, err, errDown)
		require.Equal(t, 10*ms, since(s.begin))
	})
}

func TestHedgeReturnsWhenTheContextEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cause := errors.New("user left")
		ctx, cancel := context.WithCancelCause(t.Context())
		time.AfterFunc(time.Second, func() { cancel(cause) })
		s := serve(reply{takes: ms, err: errDown}, reply{takes: 2 * time.Second, ignoresContext: true})
		_, err := retry.Hedge(ctx, retry.HedgePolicy{}, s.call)
		require.Equal(t, time.Second, since(s.begin), "must not wait for a call that ignores its context")
		require.ErrorIs(t, err, cause)
		require.ErrorIs(t, err, context.Canceled)
		require.ErrorIs(t, err, errDown)
		time.Sleep(2 * time.Second) // until it has returned

		s = serve()
		_, err = retry.Hedge(ctx, retry.HedgePolicy{}, s.call)
		require.ErrorIs(t, err, cause)
		require.Empty(t, s.begun)
	})
}

func TestHedgesUseTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newEmptyBudget(t, retry.BudgetConfig{})
		slow := reply{takes: time.Second, value: "slow"}
		for range 9 {
			value, err := retry.Hedge(t.Context(), retry.HedgePolicy{Budget: b}, serve(slow).call)
			require.NoError(t, err)
			require.Equal(t, "slow", value)
		}
		s := serve(slow, reply{value: "hedge"}) // the tenth operation has earned one
		value, err := retry.Hedge(t.Context(), retry.HedgePolicy{Budget: b}, s.call)
		require.NoError(t, err)
		require.Equal(t, "hedge", value)

		_, err = retry.Hedge(t.Context(), retry.HedgePolicy{Budget: b, DisableDeposit: true}, serve(reply{err: errDown}).call)
		require.ErrorIs(t, err, retry.ErrBudget)
		require.ErrorIs(t, err, errDown)
		require.InDelta(t, 0, b.Stats().Balance, 1e-6)
		require.Equal(t, uint64(10+1), b.Stats().Allowed)
	})
}

func TestOnHedgeIsCalledBeforeEachHedge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got []string
		s := serve(reply{takes: 300 * ms, value: "a"}, reply{takes: 150 * ms, err: retry.After(errDown, 0)}, reply{takes: time.Hour}, reply{takes: time.Hour})
		p := retry.HedgePolicy{Attempts: 4, OnHedge: func(_ context.Context, attempt int, failure error) {
			got = append(got, fmt.Sprint(since(s.begin), " ", attempt, " ", failure))
		}}
		_, err := retry.Hedge(t.Context(), p, s.call)
		require.NoError(t, err)
		require.Equal(t, []string{"100ms 2 <nil>", "200ms 3 <nil>", "250ms 4 service is down"}, got)
	})
}

func TestDiscardGetsTheValuesThatAreNotReturned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		var discarded []any
		p := retry.HedgePolicy{Attempts: 4, Discard: func(v any) {
			mu.Lock()
			defer mu.Unlock()
			discarded = append(discarded, v)
		}}
		s := serve(
			reply{takes: time.Hour, value: "slow", ignoresContext: true},
			reply{takes: ms, value: "failed", err: errDown},
			reply{takes: time.Minute, value: "cancelled"},
			reply{takes: 10 * ms, value: "winner"},
		)
		value, err := retry.Hedge(t.Context(), p, s.call)
		require.NoError(t, err)
		require.Equal(t, "winner", value)
		synctest.Wait()
		mu.Lock()
		require.ElementsMatch(t, []any{"failed", "cancelled"}, discarded)
		mu.Unlock()
		time.Sleep(2 * time.Hour)
		mu.Lock()
		require.ElementsMatch(t, []any{"failed", "cancelled", "slow"}, discarded)
		mu.Unlock()
	})
}

type closer struct{ closed atomic.Int32 }

func (c *closer) Close() error { c.closed.Add(1); return nil }
func (c *closer) Read([]byte) (int, error) {
	if c.closed.Load() > 0 {
		return 0, errors.New("closed")
	}
	return 0, io.EOF
}

func TestUnusedValuesAreClosedByDefault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var made [2]closer
		var n atomic.Int32
		closed, err := retry.Hedge(t.Context(), retry.HedgePolicy{}, func(context.Context) (*closer, error) {
			i := n.Add(1) - 1
			time.Sleep(time.Second) // ignores its context, so both calls succeed
			return &made[i], nil
		})
		require.NoError(t, err)
		time.Sleep(time.Second)
		require.Same(t, &made[0], closed)
		require.Zero(t, made[0].closed.Load())
		require.Equal(t, int32(1), made[1].closed.Load())

		var bodies [2]closer
		n.Store(0)
		var winner context.Context
		resp, err := retry.Hedge(t.Context(), retry.HedgePolicy{}, func(ctx context.Context) (*http.Response, error) {
			i := n.Add(1) - 1
			if i == 0 {
				winner = ctx
			}
			time.Sleep(time.Second)
			return &http.Response{Body: &bodies[i]}, nil
		})
		require.NoError(t, err)
		time.Sleep(time.Second)
		require.Equal(t, int32(1), bodies[1].closed.Load())
		require.NoError(t, winner.Err(), "the body must be readable")
		_, err = io.ReadAll(resp.Body)
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
		require.Error(t, winner.Err())
		require.Equal(t, int32(1), bodies[0].closed.Load())
	})
}

func TestZeroValuesAreNotDiscarded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, err := retry.Hedge(t.Context(), retry.HedgePolicy{}, func(context.Context) (*closer, error) { return nil, errDown })
		require.ErrorIs(t, err, errDown)
		p := retry.HedgePolicy{Discard: func(any) { t.Error("discarded a zero value") }}
		_, err = retry.Hedge(t.Context(), p, func(context.Context) (*closer, error) { return nil, errDown })
		require.ErrorIs(t, err, errDown)
		fail := func(context.Context) (*http.Response, error) { return nil, errDown }
		resp, err := retry.Hedge(t.Context(), retry.HedgePolicy{}, fail)
		require.ErrorIs(t, err, errDown)
		require.Nil(t, resp)
		_, err = retry.Hedge(t.Context(), retry.HedgePolicy{}, func(context.Context) (io.Closer, error) { return nil, errDown })
		require.ErrorIs(t, err, errDown)
	})
}

func TestPanicInAHedgedCallIsPassedOn(t *testing.T) {
	defer func() {
		err, ok := recover().(error)
		require.True(t, ok)
		require.ErrorIs(t, err, errDown)
		require.Contains(t, err.Error(), "panicInCall")
	}()
	_, _ = retry.Hedge(t.Context(), retry.HedgePolicy{}, panicInCall)
	t.Error("Hedge returned")
}

func panicInCall(context.Context) (int, error) { panic(errDown) }

func TestOnPanicGetsPanicsOfUnusedCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type key struct{}
		ctx := context.WithValue(t.Context(), key{}, "mine")
		reported := make(chan string, 2)
		p := retry.HedgePolicy{After: 20 * ms, OnPanic: func(ctx context.Context, value any, stack []byte) {
			reported <- fmt.Sprint(ctx.Value(key{}), " ", value, " ", strings.Contains(string(stack), "panicInCall"))
		}}
		began := time.Now()
		call := func(ctx context.Context) (int, error) {
			if since(began) > 0 {
				return 7, nil // the hedge
			}
			<-ctx.Done()
			return panicInCall(ctx)
		}
		value, err := retry.Hedge(ctx, p, call)
		require.NoError(t, err)
		require.Equal(t, 7, value)
		require.Equal(t, "mine service is down true", <-reported)

		// A panic that comes after a success, but before Hedge returns, does not
		// replace the result.
		release := []chan struct{}{make(chan struct{}), make(chan struct{}), nil}
		var calls atomic.Int32
		p.Attempts = 3
		p.OnHedge = func(_ context.Context, attempt int, _ error) {
			for i := range 2 * (attempt - 2) { // before the third call, the first one succeeds and the second one panics
				close(release[i])
				synctest.Wait()
			}
		}
		value, err = retry.Hedge(ctx, p, func(ctx context.Context) (int, error) {
			n := calls.Add(1)
			select {
			case <-release[n-1]:
			case <-ctx.Done():
			}
			if n == 2 {
				return panicInCall(ctx)
			}
			return int(n), nil
		})
		require.NoError(t, err)
		require.Equal(t, 1, value)
		require.Equal(t, "mine service is down true", <-reported)
	})
}

func TestPanicOfAnUnusedCallIsLoggedByDefault(t *testing.T) {
	lines := make(chan string, 1)
	before := slog.Default()
	defer log.SetOutput(log.Writer()) // SetDefault changes it
	defer slog.SetDefault(before)
	slog.SetDefault(slog.New(slog.NewTextHandler(lineWriter(lines), nil)))
	value, err := retry.Hedge(t.Context(), retry.HedgePolicy{After: 1, Attempts: 2}, func() func(context.Context) (int, error) {
		var calls atomic.Int32
		return func(ctx context.Context) (int, error) {
			if calls.Add(1) == 2 {
				return 7, nil
			}
			<-ctx.Done()
			return panicInCall(ctx)
		}
	}())
	require.NoError(t, err)
	require.Equal(t, 7, value)
	line := <-lines
	require.Contains(t, line, "level=ERROR")
	require.Contains(t, line, errDown.Error())
	require.Contains(t, line, "panicInCall")
}

type lineWriter chan string

func (w lineWriter) Write(p []byte) (int, error) { w <- string(p); return len(p), nil }

func TestNoHedgeBeginsAfterTheContextHasEnded(t *testing.T) {
	for range 100 { // the context and the failed call can end in either order
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), ms)
			defer cancel()
			var calls atomic.Int32
			_, err := retry.Hedge(ctx, retry.HedgePolicy{Attempts: 5}, func(ctx context.Context) (int, error) {
				calls.Add(1)
				<-ctx.Done()
				return 0, ctx.Err()
			})
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.Equal(t, int32(1), calls.Load())
		})
	}
}

func TestGoexitInAHedgedCallIsPassedOn(t *testing.T) {
	var returned atomic.Bool
	var wg sync.WaitGroup
	wg.Go(func() {
		_, _ = retry.Hedge(t.Context(), retry.HedgePolicy{}, func(context.Context) (int, error) {
			runtime.Goexit()
			return 0, nil
		})
		returned.Store(true)
	})
	wg.Wait()
	require.False(t, returned.Load())
}

func TestHedgeUsesTheDelayOfLatency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLatency(t, retry.LatencyConfig{Percentile: 0.9, Window: 100})
		p := retry.HedgePolicy{After: time.Second, Latency: l}
		for i := range 116 { // the delay is computed at the 116th
			_, err := retry.Hedge(t.Context(), p, serve(reply{takes: time.Duration(i%100+1) * ms}, reply{takes: time.Hour}).call)
			require.NoError(t, err)
		}
		s := serve(reply{takes: time.Hour}, reply{takes: time.Hour}, reply{value: "x"})
		p.Attempts = 3
		_, err := retry.Hedge(t.Context(), p, s.call)
		require.NoError(t, err)
		require.GreaterOrEqual(t, s.begun[1], 90*ms)
		require.LessOrEqual(t, s.begun[1], 96*ms)
		require.Equal(t, 2*s.begun[1], s.begun[2])
	})
}

// A tenth of the calls hangs, so about a tenth must be hedged. If the latency of fast
// hedges counted, the delay would become shorter and shorter, until every call is
// hedged.
func TestFastHedgesDoNotLowerTheDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLatency(t, retry.LatencyConfig{Percentile: 0.95, Window: 200})
		hedged := 0
		for i := range 3000 {
			takes := 20*ms + time.Duration(i%37)*ms
			if i%10 == 3 {
				takes = 3 * time.Second
			}
			s := serve(reply{takes: takes}, reply{takes: 20 * ms})
			_, err := retry.Hedge(t.Context(), retry.HedgePolicy{After: 100 * ms, Latency: l}, s.call)
			require.NoError(t, err)
			if i >= 1000 {
				hedged += len(s.begun) - 1
			}
		}
		require.InDelta(t, 200, hedged, 60)
		late, _ := l.HedgeDelay()
		require.Greater(t, late, 56*ms)
	})
}

func TestHedgesAfterAFailureAreNotObserved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLatency(t, retry.LatencyConfig{Window: 20})
		failure := reply{takes: ms, err: errDown}
		for range 40 {
			s := serve(failure, reply{takes: ms, value: "b"})
			_, err := retry.Hedge(t.Context(), retry.HedgePolicy{Latency: l}, s.call)
			require.NoError(t, err)
			s = serve(failure, failure, reply{takes: ms, value: "c"})
			_, err = retry.Hedge(t.Context(), retry.HedgePolicy{Latency: l, Attempts: 3}, s.call)
			require.NoError(t, err)
		}
		_, ok := l.HedgeDelay()
		require.False(t, ok)
	})
}

// The callers give up after a second, before any call has ended.
func TestCancelledCallsRaiseTheDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLatency(t, retry.LatencyConfig{Window: 20})
		call := func(takes, patience time.Duration) {
			ctx, cancel := context.WithCancel(t.Context())
			defer time.AfterFunc(patience, cancel).Stop()
			_, _ = retry.Hedge(ctx, retry.HedgePolicy{Latency: l, Attempts: 1}, serve(reply{takes: takes}).call)
		}
		for range 40 {
			call(10*ms, time.Second)
		}
		before, _ := l.HedgeDelay()
		for range 40 {
			call(time.Hour, ms)
		}
		after, _ := l.HedgeDelay()
		require.Equal(t, before, after, "a short time says nothing")
		for range 40 {
			call(time.Hour, time.Second)
		}
		after, _ = l.HedgeDelay()
		require.GreaterOrEqual(t, after, time.Second)
	})
}

func TestInvalidHedgePolicy(t *testing.T) {
	for want, p := range map[string]retry.HedgePolicy{
		"HedgePolicy.After is -1s":    {After: -time.Second},
		"HedgePolicy.Attempts is -1":  {Attempts: -1},
		"HedgePolicy.Attempts is 17:": {Attempts: 17},
	} {
		_, err := retry.Hedge(t.Context(), p, serve().call)
		require.ErrorIs(t, err, retry.ErrInvalid)
		require.ErrorContains(t, err, want)
	}
}

func TestConcurrentHedges(t *testing.T) {
	b := newBudget(t, retry.BudgetConfig{Ratio: 1, Burst: 1e6})
	l := newLatency(t, retry.LatencyConfig{})
	p := retry.HedgePolicy{After: 1, Attempts: 3, Budget: b, Latency: l}
	var wg sync.WaitGroup
	for range 1000 {
		wg.Go(func() {
			body, err := retry.Hedge(t.Context(), p, func(context.Context) (io.ReadCloser, error) {
				runtime.Gosched()
				return io.NopCloser(strings.NewReader("x")), nil
			})
			if err != nil || body == nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
}
