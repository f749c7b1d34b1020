package server_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport/sim"
)

func passesProbe(probe http.Handler) bool {
	w := httptest.NewRecorder()
	probe.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
	return w.Code == http.StatusOK
}

// probeAll asks the nodes a, b and c eight times, and returns how many of the last five probes each has passed.
func (s *site) probeAll() (passed [3]int) {
	var probing sync.WaitGroup
	for i, name := range threeNodes {
		probing.Go(func() {
			for probe := range 8 {
				if passesProbe(s.servers[name].Health.Readiness()) && probe >= 3 {
					passed[i]++
				}
				time.Sleep(time.Second)
			}
		})
	}
	probing.Wait()
	return passed
}

// slowDown raises the round trip between a and other nodes in steps, because a jump can look like a crash.
func (s *site) slowDown(roundTrip time.Duration, others ...string) {
	const steps = 10
	for step := range time.Duration(steps) {
		faults := sim.Faults{Delay: sim.Constant(roundTrip / 2 * (step + 1) / steps)}
		for _, other := range others {
			s.Link("a", other).Set(faults)
			s.Link(other, "a").Set(faults)
		}
		time.Sleep(500 * time.Millisecond)
	}
}

// keepWriting calls write in tasks of a until the servers stop, because a slow leader without load steps down.
func (s *site) keepWriting(write func(context.Context)) {
	a := s.servers["a"]
	for range 10 {
		a.Go(func(ctx context.Context) error {
			for ctx.Err() == nil {
				write(ctx)
				time.Sleep(100 * time.Millisecond)
			}
			return nil
		})
		time.Sleep(90 * time.Millisecond)
	}
}

func TestOnlyTheGroupStateIsTimed(t *testing.T) {
	slowNode := func(s *site) { s.slowDown(900*time.Millisecond, "b", "c") }
	slowLeader := func(s *site) {
		a := s.servers["a"]
		s.keepWriting(func(ctx context.Context) { _, _ = a.Propose(ctx, nil) })
		slowNode(s)
	}
	for name, c := range map[string]struct {
		state, lease string // the leaders
		fault        func(*site)
		want         [3]int
	}{
		"a slow leader serves alone":   {"a", "b", slowLeader, [3]int{5, 0, 0}},
		"a slow follower is not ready": {"b", "c", slowNode, [3]int{0, 5, 5}},
		"a slow link to the leases":    {"c", "b", func(s *site) { s.slowDown(1500*time.Millisecond, "b") }, [3]int{5, 5, 5}},
		"a link of 4 s to the leases":  {"c", "b", func(s *site) { s.slowDown(4*time.Second, "b") }, [3]int{0, 5, 5}},
		"a cut link to the leases":     {"c", "b", func(s *site) { s.Cut("a", "b"); s.Cut("b", "a") }, [3]int{0, 5, 5}},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, threeNodes, nil, func(t *testing.T, s *site) {
				require.NoError(t, s.servers["a"].Node.TransferLeadership(s.within(time.Minute), c.state))
				require.NoError(t, s.servers["a"].Leases.Node().TransferLeadership(s.within(time.Minute), c.lease))
				time.Sleep(2 * time.Second)
				c.fault(s)
				require.Equal(t, c.want, s.probeAll())
			})
		})
	}
}
