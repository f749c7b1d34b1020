package grpclb_test

import (
	"context"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/status"

	"github.com/parley-go/parley/lb"
	"github.com/parley-go/parley/lb/grpclb"
)

func TestServersThatRefuseHealthChecksAreUsed(t *testing.T) {
	for _, code := range []codes.Code{codes.Unauthenticated, codes.PermissionDenied, codes.InvalidArgument, codes.Unknown} {
		synctest.Test(t, func(t *testing.T) {
			p := pool{serve: []grpc.ServerOption{grpc.StreamInterceptor(func(server any, s grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
				if metadata.ValueFromIncomingContext(s.Context(), "token") == nil {
					return status.Error(code, "no token")
				}
				return handle(server, s)
			})}}
			p.start(t, "parley")
			for range 10 {
				p.mustGet(t, metadata.AppendToOutgoingContext(t.Context(), "token", "1"))
				time.Sleep(time.Second)
			}
		})
	}
}

func TestServerThatIsUnhealthyFromTheStartGetsNoCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := pool{connectDelay: map[string]time.Duration{"a": time.Second}}
		p.start(t, "robin")
		servers := func() string {
			time.Sleep(2 * time.Second)
			return p.mustGet(t, t.Context()) + p.mustGet(t, t.Context()) + p.mustGet(t, t.Context())
		}
		p.health["a"].Shutdown()
		require.NotContains(t, servers(), "a")
		p.health["a"].Resume()
		require.Contains(t, servers(), "a")
	})
}

func TestDrainedServerGetsNoCallsUntilResume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pool
		p.start(t, "parley")
		backends := p.balancer()
		require.NoError(t, backends.Drain("a"))
		p.health["b"].Shutdown()
		p.health["c"].Shutdown()
		for _, pause := range []time.Duration{time.Second, 2 * time.Hour} {
			time.Sleep(pause)
			require.Equal(t, pause > time.Hour, p.balancer() == nil, "the connection is idle")
			_, err := p.get(t.Context(), "")
			require.Equal(t, codes.Unavailable, status.Code(err))
			require.ErrorContains(t, err, "draining")
		}
		time.AfterFunc(time.Second, func() { _ = backends.Resume("a") })
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		require.Equal(t, "a", p.mustGet(t, ctx, grpc.WaitForReady(true)))
	})
}

func TestCallWaitsForTheOwnerOfItsKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := pool{connectDelay: map[string]time.Duration{"b": 100 * time.Millisecond, "c": 200 * time.Millisecond}}
		p.start(t, "hash")
		var owners [2]string
		for round := range owners {
			for key := range 30 {
				owners[round] += p.mustGet(t, grpclb.WithHashKey(lb.WithTried(t.Context()), strconv.Itoa(key)))
			}
			time.Sleep(time.Minute)
		}
		require.Equal(t, owners[1], owners[0])
	})
}

func TestCallWaitsBrieflyForTheBestPriority(t *testing.T) {
	for _, test := range []struct {
		delay, timeout time.Duration
		want           string
	}{
		{100 * time.Millisecond, time.Minute, "a"},
		{10 * time.Second, time.Minute, "b"},
		{500 * time.Millisecond, 100 * time.Millisecond, "b"},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := pool{connectDelay: map[string]time.Duration{"a": test.delay}, priority: map[string]int{"b": 1, "c": 2}}
			p.start(t, "parley")
			ctx, cancel := context.WithTimeout(t.Context(), test.timeout)
			defer cancel()
			require.Equal(t, test.want, p.mustGet(t, ctx), test)
		})
	}
}

func TestErrorSaysThatTheResolverHasFoundNoServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pool
		p.start(t, "parley")
		p.resolver.UpdateState(resolver.State{})
		_, err := p.get(t.Context(), "")
		require.Equal(t, codes.Unavailable, status.Code(err))
		require.ErrorContains(t, err, "the resolver has found no servers")
	})
}
