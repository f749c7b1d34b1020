package behaviour

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/parley-go/parley/lb"
	"github.com/parley-go/parley/retry"
)

// The servers of a small pool fail now and then, so server 1 gets retries. Either that server is dead,
// or it is healthy and some requests fail everywhere.
func TestServerThatGetsRetries(t *testing.T) {
	situations(t, "lb/retried", 60, func(_ *testing.T, s *situation) {
		backends, config := numberedBackends(mostly(s, 2, 3, 4)), lb.Config{Seed: s.Inner}
		layout := pick(s, "equal", "equal", "zones", "backups")
		for i := range backends {
			switch layout {
			case "zones":
				config.Zone, backends[i].Zone = "z0", fmt.Sprint("z", i)
			case "backups":
				backends[i].Priority = min(i, 1)
			}
		}
		policy := retry.Policy{Attempts: s.between(2, 4), AttemptTimeout: time.Second, Backoff: retry.Constant(50 * time.Millisecond)}
		errorRate, badRequests, hangs := pick(s, 0.005, 0.02, 0.05), mostly(s, 0, 0.02), s.chance(0.7)
		s.say("%d servers, %s, %d attempts, %v of them fail", len(backends), layout, policy.Attempts, errorRate)
		sayIf(s, badRequests == 0, "one server is dead")
		sayIf(s, badRequests > 0, "%v of the requests fail everywhere", badRequests)
		sayIf(s, hangs, "those attempts hang")

		balancer := callMust(lb.New(config, backends...))
		load := callLoad{calls: 3000, batch: 1, keys: 1, length: s.span(2*time.Minute, 6*time.Minute), latency: 10 * time.Millisecond, timeout: 5 * time.Second}
		var attempts atomic.Uint64
		load.run(s, 0, func(ctx context.Context, job callJob) error {
			serve := func(ctx context.Context, server lb.Backend) error {
				isDead := badRequests == 0 && fleetIndex(server.Name) == 1 && job.id > load.calls/10
				if isDead {
					s.cost("work_on_faulty", 1)
				}
				fails := isDead || job.mark < badRequests
				if fails && hangs {
					return callSleep(ctx, time.Hour)
				}
				err := callSleep(ctx, load.latency)
				luck := rand.New(rand.NewPCG(s.Inner, attempts.Add(1)))
				if fails || luck.Float64() < errorRate {
					return &lb.StatusError{Code: http.StatusServiceUnavailable}
				}
				return err
			}
			request := lb.Request{Tried: new(lb.Tried)}
			return retry.Run(ctx, policy, func(ctx context.Context) error { return lb.Run(ctx, balancer, request, serve) })
		})
		if badRequests > 0 {
			s.cost("healthy_ejected", float64(balancer.Stats().Ejections))
		}
	})
}
