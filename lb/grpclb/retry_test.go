package grpclb_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/parley-go/parley/lb/grpclb"
	"github.com/parley-go/parley/retry"
)

func retryEverySecond() grpc.DialOption {
	return grpc.WithUnaryInterceptor(grpclb.RetryUnary(retry.Policy{Backoff: retry.Constant(time.Second)}, always))
}

func TestRetriedCallLooksLikeOneCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var previous []string
		p := pool{handle: func(ctx context.Context, _ string) error {
			previous = append(previous, metadata.ValueFromIncomingContext(ctx, "grpc-previous-rpc-attempts")...)
			return status.Error(codes.ResourceExhausted, "busy")
		}}
		p.start(t, "parley", retryEverySecond())
		var finished []error
		_, err := p.get(t.Context(), "", grpc.OnFinish(func(err error) { finished = append(finished, err) }))
		require.ErrorIs(t, err, retry.ErrAttempts)
		require.Equal(t, "busy", status.Convert(err).Message())
		require.Equal(t, []error{err}, finished)
		require.Equal(t, []string{"1", "2"}, previous)

		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second/2, cancel)
		_, err = p.get(ctx, "")
		require.Equal(t, codes.Canceled, status.Code(err))
	})
}

func TestMessageOverTheClientsLimitIsNotRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pool
		p.start(t, "parley", retryEverySecond())
		start := time.Now()
		for _, limit := range []grpc.CallOption{grpc.MaxCallSendMsgSize(1), grpc.MaxCallRecvMsgSize(1)} {
			_, err := p.get(t.Context(), "tea", limit)
			require.Equal(t, codes.ResourceExhausted, status.Code(err))
			require.Zero(t, time.Since(start))
		}
	})
}

func TestPushbackOfOneServerDoesNotStopFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := pool{handle: func(ctx context.Context, server string) error {
			if server != "a" {
				return nil
			}
			_ = grpc.SetTrailer(ctx, metadata.Pairs("grpc-retry-pushback-ms", "3600000"))
			return status.Error(codes.Unavailable, "")
		}}
		p.start(t, "robin", retryEverySecond())
		for range 6 {
			require.NotEqual(t, "a", p.mustGet(t, t.Context()))
		}
	})
}

// ejections returns the number of ejections of each server that has had any.
func (p *pool) ejections() map[string]int {
	counts := map[string]int{}
	for server := range p.balancer().Backends() {
		if server.Ejections > 0 {
			counts[server.Name] = server.Ejections
		}
	}
	return counts
}

// Server b hangs, and gets the retries of every tenth call to server a.
func TestHangingServerThatGetsRetriesIsEjected(t *testing.T) {
	for name, test := range map[string]struct {
		priority map[string]int
		attempts int
	}{
		"backup":                         {map[string]int{"b": 1, "c": 2}, 3},
		"equal server with two attempts": {map[string]int{"c": 1}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var calls atomic.Int64
				p := pool{priority: test.priority, handle: func(_ context.Context, server string) error {
					time.Sleep(50 * time.Millisecond)
					if server == "b" {
						time.Sleep(time.Minute)
					}
					if server == "a" && calls.Add(1)%10 == 0 {
						return status.Error(codes.Unavailable, "")
					}
					return nil
				}}
				policy := retry.Policy{Attempts: test.attempts, AttemptTimeout: time.Second}
				p.start(t, "parley", grpc.WithUnaryInterceptor(grpclb.RetryUnary(policy, always)))
				for i := 0; i < 1000 && len(p.ejections()) == 0; i++ {
					_, _ = p.get(t.Context(), "")
				}
				require.Equal(t, map[string]int{"b": 1}, p.ejections())
			})
		})
	}
}

func TestCallThatFailsEverywhereEjectsNoServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := pool{priority: map[string]int{"b": 1, "c": 2}, handle: func(ctx context.Context, _ string) error {
			if metadata.ValueFromIncomingContext(ctx, "bad") != nil {
				return status.Error(codes.Unavailable, "")
			}
			return nil
		}}
		p.start(t, "parley", retryEverySecond())
		for range 10 {
			_, err := p.get(metadata.AppendToOutgoingContext(t.Context(), "bad", "yes"), "")
			require.ErrorIs(t, err, retry.ErrAttempts)
			p.mustGet(t, t.Context())
		}
		require.Empty(t, p.ejections())
	})
}
