package grpclb_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/lb/grpclb"
)

func TestOneServerDoesNotOpenTheBreakerOfTheService(t *testing.T) {
	for failing, want := range map[string]uint64{"a": 0, "abc": 1} {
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
			p.start(t, "parley", grpc.WithUnaryInterceptor(grpclb.GuardUnary(b)))
			var calls sync.WaitGroup
			for range 60 {
				calls.Go(func() { _, _ = p.get(t.Context(), "") })
			}
			calls.Wait()
			require.Equal(t, want, b.Stats().Opened, "failing servers: %s", failing)
		})
	}
}
