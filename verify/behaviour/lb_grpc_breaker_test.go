package behaviour

import (
	"context"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/balancer"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/lb"
	"github.com/parley-go/parley/lb/grpclb"
	"github.com/parley-go/parley/transport/sim"
)

// A gRPC client has one breaker for its service. Either all servers fail most calls, so that the
// breaker should spare them, or a minority fails all calls, so that it should stay closed.
func TestGRPCServiceBreaker(t *testing.T) {
	simulatedSituations(t, "lb/grpc-breaker", 40, func(t *testing.T, s *situation) {
		callWorld(t, s, func(w *sim.World) {
			ctx, cancel := context.WithCancel(context.Background())
			defer cancel()
			n := s.between(3, 12)
			load := callLoad{calls: 400, batch: 1, keys: 1, length: 10 * time.Second, latency: s.span(time.Millisecond, time.Second), timeout: 10 * time.Second}
			fault := fleetFault{kind: "503", until: load.length, servers: s.Perm(n), share: 1}
			if s.chance(0.6) {
				fault.share = float64(s.between(65, 90)) / 100
				s.say("all %d servers fail %v of the calls", n, fault.share)
			} else {
				fault.servers = fault.servers[:s.between(1, (n-1)/2)]
				s.say("a minority of %d in %d servers fails all calls", len(fault.servers), n)
			}
			var config breaker.Config
			if s.chance(0.6) {
				config = breaker.Config{WindowCalls: s.between(30, 100), FailureRate: float64(s.between(50, 60)) / 100}
				s.say("breaker with a window of %d and a rate of %v", config.WindowCalls, config.FailureRate)
			} else {
				s.say("default breaker")
			}
			f := &fleet{
				s:        s,
				load:     load,
				n:        n,
				backends: numberedBackends(2 * n),
				faults:   []fleetFault{fault},
				luck:     rand.New(rand.NewPCG(s.Inner, 2)),
			}
			for range f.backends {
				f.slowness = append(f.slowness, 1)
			}

			var jobs sync.Map
			f.begin()
			stop := f.host(w, func(i int, node *sim.Transport) func() {
				return serveGRPC(node, grpc.NewServer(), grpcService(f, i, &jobs))
			})
			defer stop()
			policy := callMust(grpclb.New("parley", lb.Config{Seed: s.Inner}))
			balancer.Register(policy)
			options := append(policy.DialOptions(), grpcDialOptions(ctx, f, w.Join("client"), 0)...)
			options = append(options, grpc.WithChainUnaryInterceptor(grpclb.GuardUnary(callMust(breaker.New(config)))))
			conn := callMust(grpc.NewClient("fleet:///shop", options...))
			defer conn.Close()
			f.run(func(ctx context.Context, job callJob) error {
				jobs.Store(int64(job.id), job)
				return grpcCall(ctx, conn, job, false)
			})
		})
	})
}
