package behaviour

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/parley-go/parley/ratelimit"
	"github.com/parley-go/parley/ratelimit/shared"
	"github.com/parley-go/parley/ring"
	"github.com/parley-go/parley/transport/sim"
)

// An overtakenCaller lets other calls run whenever it begins to wait.
type overtakenCaller struct {
	context.Context
	meanwhile func()
}

func (c overtakenCaller) Done() <-chan struct{} {
	c.meanwhile()
	return c.Context.Done()
}

// One client uses a slow quota after an event that a node can remember, with pauses on both sides
// of a lease. It asks for less or for more than the quota.
func TestSharedQuota(t *testing.T) {
	simulatedSituations(t, "ratelimit/quota", 80, func(t *testing.T, s *situation) {
		callWorld(t, s, func(w *sim.World) {
			quota, period := s.size(5, 200), pick(s, time.Minute, time.Hour, 24*time.Hour)
			calls, pause := s.between(quota/2, 2*quota), s.span(20*time.Millisecond, 3*time.Second)
			event := pick(s, "no event", "a cancelled call", "an overtaken call", "a short silence of the owner", "a lasting silence of the owner")
			s.say("%d in %v, %d calls with pauses of %v, after %s", quota, period, calls, pause, event)
			members := callMust(ring.New(ring.Config{}, ring.Node{Name: "n0"}, ring.Node{Name: "n1"}, ring.Node{Name: "n2"}))
			owner, _ := members.Owner("user")
			var others []string
			var limiters []*shared.Limiter
			for i := range 3 {
				name := fmt.Sprint("n", i)
				l := callMust(shared.Start(shared.Config{
					Transport: limitTransport{w.Join(name), s}, Ring: members, Limit: ratelimit.Per(quota, period), Burst: quota,
				}))
				defer l.Close()
				if name != owner {
					others, limiters = append(others, name), append(limiters, l)
				}
			}
			take := func(ctx context.Context) {
				if d, _ := limiters[0].Take(ctx, "user", 1); !d.Allowed {
					s.cost("failed", 1)
					s.peak("retry_after_ms", ms(d.RetryAfter))
				}
			}
			time.Sleep(2 * time.Second)

			ctx := context.Background()
			switch event {
			case "a cancelled call":
				short, cancel := context.WithTimeout(ctx, time.Microsecond)
				_, _ = limiters[1].Take(short, "user", quota)
				cancel()
			case "an overtaken call":
				rivals := pick(s, 1, 5, 31, 40)
				s.say("by %d others", rivals)
				overtake := func() {
					if rivals > 0 {
						rivals--
						time.Sleep(300 * time.Millisecond)
						take(ctx)
						time.Sleep(300 * time.Millisecond)
					}
				}
				take(overtakenCaller{ctx, overtake})
				for rivals > 0 {
					overtake()
				}
			case "a short silence of the owner":
				w.Cut(others[0], owner)
				take(ctx)
				w.Heal()
			case "a lasting silence of the owner":
				w.Cut(others[0], owner)
			}
			var waits []time.Duration
			for range calls {
				time.Sleep(pause)
				began := time.Now()
				take(ctx)
				waits = append(waits, time.Since(began))
			}
			s.cost("p50_ms", percentile(waits, 50))
		})
	})
}
