package stack

import (
	"context"
	"math/rand/v2"
	"net/http"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/parley-go/parley/lb"
	"github.com/parley-go/parley/lb/grpclb"
	"github.com/parley-go/parley/retry"
)

// This file has the plainest alternative to each snippet: round robin with the same timeouts and retries.

// A roundRobin sends requests to the servers of a farm in turn.
type roundRobin struct {
	farm     *farm
	backends []lb.Backend
	turn     atomic.Uint32
}

func newRoundRobin(f *farm) *roundRobin {
	r := &roundRobin{farm: f, backends: f.backends}
	r.turn.Store(rand.Uint32N(uint32(len(f.backends))))
	return r
}

func (r *roundRobin) RoundTrip(request *http.Request) (*http.Response, error) {
	sent, url := *request, *request.URL
	url.Host = r.backends[int(r.turn.Add(1))%len(r.backends)].Name
	sent.URL = &url
	return r.farm.RoundTrip(&sent)
}

func plainWithTimeout(timeout time.Duration) recipe {
	return func(f *farm) caller {
		next := newRoundRobin(f)
		return func(r request) error {
			ctx, cancel := context.WithTimeout(context.Background(), timeout)
			defer cancel()
			return r.send(ctx, next.RoundTrip, "service")
		}
	}
}

func plainWithRetries(budget retry.BudgetConfig) recipe {
	return func(f *farm) caller {
		policy := retry.Policy{AttemptTimeout: time.Second, Budget: must(retry.NewBudget(budget))}
		return overHTTP(&http.Client{Transport: retry.RoundTripper(policy, newRoundRobin(f)), Timeout: 5 * time.Second})
	}
}

func roundRobinOfGRPC() []grpc.DialOption {
	redial := grpc.ConnectParams{Backoff: backoff.DefaultConfig, MinConnectTimeout: 20 * time.Second}
	redial.Backoff.MaxDelay = time.Second // as in grpclb
	return []grpc.DialOption{
		grpc.WithConnectParams(redial),
		grpc.WithDefaultServiceConfig(`{"loadBalancingConfig": [{"round_robin": {}}]}`),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
	}
}

func plainGRPC(f *farm) caller { return f.overGRPC(time.Second, roundRobinOfGRPC()) }

func plainGRPCWithRetries(f *farm) caller {
	retries := grpc.WithUnaryInterceptor(grpclb.RetryUnary(retry.Policy{AttemptTimeout: time.Second}, isRepeatable))
	return f.overGRPC(5*time.Second, append(roundRobinOfGRPC(), retries))
}
