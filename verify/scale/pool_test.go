package scale

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/lb"
)

// newPool returns a balancer whose backends have their index as Data.
func newPool(t *testing.T, config lb.Config, size int) *lb.Balancer {
	backends := make([]lb.Backend, size)
	for i := range backends {
		backends[i] = lb.Backend{Name: strconv.Itoa(i), Data: i}
	}
	balancer, err := lb.New(config, backends...)
	require.NoError(t, err)
	return balancer
}

// callPool makes each call with Pick and Done.
func callPool(t *testing.T, s *simulation, balancer *lb.Balancer, model *servers) callFunc {
	return func(done func(bool)) {
		pick, err := balancer.Pick(lb.Request{})
		if err != nil {
			t.Fatal(err)
		}
		i := pick.Backend().Data.(int)
		a := model.begin(i, s.now)
		reported := a.err
		if model.sendsHeader(a) {
			s.after(a.header, pick.Answered)
			if errors.Is(a.err, context.DeadlineExceeded) {
				reported = nil // as in lb.RoundTripper
			}
		}
		s.after(a.takes, func() {
			model.end(i, a)
			pick.Done(reported)
			done(a.err == nil)
		})
	}
}

func runPool(t *testing.T, c cell, policy lb.Policy) result {
	return repeat(func(seed uint64, r *result) {
		s := new(simulation)
		balancer := newPool(t, lb.Config{Policy: policy, Seed: seed, Now: s.clock}, c.backends)
		s.offer(c, seed, r, callPool(t, s, balancer, newServers(c, seed)))
	})
}

func TestDefaultPolicy(t *testing.T) {
	grid{
		faults:      []fault{calm, hangs, slow, failing, flaky, dead, throttles},
		shapes:      []shape{even, mixed, stream},
		backends:    []int{2, 3, 20},
		maxRate:     10_000,
		maxInFlight: 6000,
		sample:      oneIn(20),
		limit:       poolLimit,
	}.run(t, func(t *testing.T, c cell) {
		c.maxLost = poolBounds[c.String()]
		compare(t, c, runPool(t, c, nil), runPool(t, c, lb.RoundRobin{}), "round robin")
	})
}

// healthCheck fails on a server that hangs, or that fails all calls. It misses the other faults.
func healthCheck(s *simulation, model *servers) lb.Check {
	return func(ctx context.Context, backend lb.Backend) error {
		switch f, _ := model.faultAt(backend.Data.(int), s.elapsed()); f {
		case hangs:
			<-ctx.Done()
			return ctx.Err()
		case failing, dead:
			return errFailed
		}
		return nil
	}
}

func runCheckedPool(t *testing.T, c cell, policy lb.Policy) result {
	return repeat(func(seed uint64, r *result) {
		synctest.Test(t, func(t *testing.T) {
			s, model := newBubbleSimulation(), newServers(c, seed)
			balancer := newPool(t, lb.Config{Policy: policy, Seed: seed}, c.backends)
			checker, err := lb.StartChecker(balancer, lb.CheckConfig{Check: healthCheck(s, model), Seed: seed})
			require.NoError(t, err)
			defer checker.Close()
			s.offer(c, seed, r, callPool(t, s, balancer, model))
		})
	})
}

func TestDefaultPolicyWithAChecker(t *testing.T) {
	grid{
		faults:      []fault{calm, hangs, slow, failing, dead},
		shapes:      []shape{even, stream},
		backends:    []int{3},
		maxRate:     100,
		maxInFlight: 600,
		sample: named(
			"hang/open/even/call=100ms/timeout=30s/rate=10/backends=3",
			"slow/open/even/call=5s/timeout=none/rate=1/backends=3",
			"dead/workers/stream/call=5s/timeout=none/rate=10/backends=3",
		),
	}.run(t, func(t *testing.T, c cell) {
		c.maxLost = checkedPoolBounds[c.String()]
		compare(t, c, runCheckedPool(t, c, nil), runCheckedPool(t, c, lb.RoundRobin{}), "round robin")
	})
}
