package grpclb_test

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
)

func TestDialsInAMinuteOfOutage(t *testing.T) {
	ours := policies["parley"].DialOptions()
	slow := []grpc.DialOption{grpc.WithConnectParams(grpc.ConnectParams{
		Backoff: backoff.Config{BaseDelay: 25 * time.Second, Multiplier: 1, MaxDelay: 25 * time.Second},
	})}
	for _, test := range []struct {
		name        string
		options     []grpc.DialOption
		least, most int64
	}{
		{"one a second by default", ours, 50, 76}, // the jitter is 20%
		{"later parameters win", slices.Concat(ours, slow), 3, 3},
		{"earlier parameters lose", slices.Concat(slow, ours), 50, 76},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var dials atomic.Int64
				refuse := grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) {
					dials.Add(1)
					return nil, errors.New("refused")
				})
				options := slices.Concat(test.options, []grpc.DialOption{refuse, grpc.WithTransportCredentials(insecure.NewCredentials())})
				conn, err := grpc.NewClient("passthrough:///down", options...)
				require.NoError(t, err)
				defer conn.Close()
				conn.Connect()
				time.Sleep(time.Minute)
				require.GreaterOrEqual(t, dials.Load(), test.least)
				require.LessOrEqual(t, dials.Load(), test.most)
			})
		})
	}
}
