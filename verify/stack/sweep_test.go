package stack

import (
	"flag"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/parley-go/parley/lb"
)

var scenarios = flag.Uint64("scenarios", 40, "how many scenarios the sweep draws")

// isDown reports whether a policy serves over 10 points less after the trouble than another one, which has
// recovered. A nil policy is plain round robin.
func (s scenario) isDown(policy, other lb.Policy) bool {
	const recovered, gap = 90, 10
	got := s.run(policy).after
	if got >= 100-gap {
		return false
	}
	want := s.run(other).after
	return want >= recovered && got < want-gap
}

// sweep returns the scenarios in which a policy is down half a minute after the trouble, and also four
// minutes later. It only counts those that recover meanwhile, because a failover can leave a backlog that
// round robin does not have.
func sweep(t *testing.T, policy, other lb.Policy) (down []scenario) {
	late := 0
	for i := range *scenarios {
		s := drawScenario(*firstSeed + i)
		if !s.isDown(policy, other) {
			continue
		}
		late++
		if s.later = 4 * time.Minute; s.isDown(policy, other) {
			down = append(down, s)
		}
	}
	t.Logf("of %d scenarios, %d are down after half a minute, and %d of these stay down", *scenarios, late, len(down))
	return down
}

// A few scenarios of a long sweep may stay down, and none of a short one. With retries, or with a timeout of
// about two calls, a busy service can stay down under any policy: bench/results/lb.md#recovery-from-an-overload
func TestBalancerRecoversWhereRoundRobinDoes(t *testing.T) {
	for _, test := range []struct {
		policy    lb.Policy
		oneDownIn uint64
	}{{lb.LatencyAware{}, 500}, {lb.RoundRobin{}, 250}} {
		policy := test.policy
		t.Run(policy.String(), func(t *testing.T) {
			down := sweep(t, policy, nil)
			for _, s := range down {
				t.Logf("%.0f%% succeed, and %.0f%% with plain round robin: %v", s.run(policy).after, s.run(nil).after, s)
			}
			assert.LessOrEqual(t, uint64(len(down)), *scenarios/test.oneDownIn, "scenarios that stay down")
		})
	}
}

// Retries can hold a busy service above its capacity with any policy. This shows how often they do that
// without a Balancer.
func TestPlainRoundRobinStaysDownMoreOftenThanTheDefaultPolicy(t *testing.T) {
	if *scenarios < 1000 {
		t.Skip("it needs -scenarios 1000 or more")
	}
	assert.Greater(t, len(sweep(t, nil, lb.LatencyAware{})), len(sweep(t, lb.LatencyAware{}, nil)))
}

// Without a cost of slow failures, or with half the limit for it, the default policy loses a part of this lead.
func TestDefaultPolicyKeepsItsLeadBesideAFaultyServer(t *testing.T) {
	const each = 40
	leads := map[trouble]float64{}
	for seed := range uint64(4 * each) {
		s := drawOneFaulty(seed)
		leads[s.trouble] += (s.run(lb.LatencyAware{}).during - s.run(nil).during) / each
	}
	for kind, least := range map[trouble]float64{failsFast: 10.5, failsLate: 5.5, hangs: 9, slowsDown: 15} {
		t.Run(string(kind), func(t *testing.T) {
			t.Logf("the mean lead over plain round robin is %.1f points", leads[kind])
			assert.GreaterOrEqual(t, leads[kind], least)
		})
	}
}
