package grpclb_test

import (
	"context"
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
