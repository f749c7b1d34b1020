package grpclb_test

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/lb/grpclb"
	"github.com/parley-go/parley/retry"
)

// A wrappedGuard hides the type of a guard, as tracing does.
type wrappedGuard struct{ breaker.Guard }

func TestOnlyAnOutageOpensTheBreakerOfTheService(t *testing.T) {
	t.Run("plain", func(t *testing.T) { testOutage(t, func(g breaker.Guard) breaker.Guard { return g }) })
	t.Run("wrapped", func(t *testing.T) { testOutage(t, func(g breaker.Guard) breaker.Guard { return wrappedGuard{g} }) })
}

func testOutage(t *testing.T, wrap func(breaker.Guard) breaker.Guard) {
	for failing, want := range map[string]uint64{"a": 0, "ab": 0, "abc": 1} {
		synctest.Test(t, func(t *testing.T) {
			b, err := breaker.New(breaker.Config{})
			require.NoError(t, err)
			p := &pool{handle: func(_ context.Context, server string) error {
				time.Sleep(time.Millisecond)
				if strings.Contains(failing, server) {
					return status.Error(codes.Unavailable, "no database")
				}
				time.Sleep(time.Second)
				return nil
			}}
			p.start(t, "parley", grpc.WithUnaryInterceptor(grpclb.GuardUnary(wrap(b))))
			var calls sync.WaitGroup
			for range 60 {
				calls.Go(func() { _, _ = p.get(t.Context(), "") })
			}
			calls.Wait()
			require.Equal(t, want, b.Stats().Opened, "failing servers: %s", failing)
		})
	}
}

// The servers take turns, and all of them fail three calls of four.
func TestWindowCountsTheFailuresOfSeveralServers(t *testing.T) {
	for rate, want := range map[float64]uint64{0.7: 1, 0.8: 0} {
		synctest.Test(t, func(t *testing.T) {
			b, err := breaker.New(breaker.Config{WindowCalls: 40, MinimumCalls: 40, FailureRate: rate, Consecutive: 3})
			require.NoError(t, err)
			var calls atomic.Int64
			p := &pool{handle: func(context.Context, string) error {
				if calls.Add(1)%4 != 0 {
					return status.Error(codes.Internal, "the database is overloaded")
				}
				return nil
			}}
			p.start(t, "robin", grpc.WithUnaryInterceptor(grpclb.GuardUnary(b)))
			for range 40 {
				_, _ = p.get(t.Context(), "")
			}
			require.EqualValues(t, 30, b.Stats().Failures)
			require.Equal(t, want, b.Stats().Opened, "FailureRate %v", rate)
		})
	}
}

func TestOneServerDoesNotOpenABreakerWithAWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, err := breaker.New(breaker.Config{WindowCalls: 10, MinimumCalls: 10})
		require.NoError(t, err)
		p := &pool{handle: func(_ context.Context, server string) error {
			time.Sleep(time.Millisecond)
			if server == "a" {
				return status.Error(codes.Unavailable, "no database")
			}
			time.Sleep(time.Second)
			return nil
		}}
		p.start(t, "parley", grpc.WithUnaryInterceptor(grpclb.GuardUnary(b)))
		var calls sync.WaitGroup
		for range 60 {
			calls.Go(func() { _, _ = p.get(t.Context(), "") })
		}
		calls.Wait()
		require.Zero(t, b.Stats().Opened)
	})
}

func TestOnlyTheFirstFailureOfACallCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, err := breaker.New(breaker.Config{Consecutive: 5})
		require.NoError(t, err)
		p := &pool{handle: func(context.Context, string) error { return status.Error(codes.Unavailable, "bad route") }}
		retries := grpclb.RetryUnary(retry.Policy{}, func(string) bool { return true })
		p.start(t, "robin", grpc.WithChainUnaryInterceptor(retries, grpclb.GuardUnary(b)))
		for range 5 {
			require.Equal(t, breaker.Closed, b.State())
			_, _ = p.get(t.Context(), "")
		}
		require.Equal(t, breaker.Open, b.State())
	})
}

// The servers b and c are backups, so they get only the retries.
func TestRetriesOfBadCallsEjectNoServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var code atomic.Uint32
		p := &pool{priority: map[string]int{"b": 1, "c": 1}, handle: func(context.Context, string) error {
			return status.Error(codes.Code(code.Load()), "bad route")
		}}
		p.start(t, "parley", grpc.WithUnaryInterceptor(grpclb.RetryUnary(retry.Policy{}, func(string) bool { return true })))
		for range 10 {
			code.Store(uint32(codes.Unavailable))
			_, err := p.get(t.Context(), "")
			require.Error(t, err)
			code.Store(uint32(codes.OK))
			p.mustGet(t, t.Context())
		}
		require.Zero(t, p.balancer().Stats().Ejections)
	})
}

func TestResourceExhaustedOfAHandlerLowersNoLimit(t *testing.T) {
	for code, lowers := range map[codes.Code]bool{codes.ResourceExhausted: false, codes.Unavailable: true} {
		synctest.Test(t, func(t *testing.T) {
			a, err := breaker.NewAdaptive(breaker.AdaptiveConfig{Min: 1, Initial: 20})
			require.NoError(t, err)
			for range 100 {
				_, _ = grpclb.GuardUnaryServer(a)(t.Context(), nil, new(grpc.UnaryServerInfo), func(context.Context, any) (any, error) {
					time.Sleep(10 * time.Millisecond)
					return nil, status.Error(code, "refused")
				})
			}
			require.Equal(t, lowers, a.Stats().Limit < 20, code)
		})
	}
}
