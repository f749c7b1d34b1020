package server_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

// This file tests the window that finds its own width. Package raft tests its rules one by one.

// In rounds of 64, the burst takes 32 round trips on the leader, and 64 on a follower.
func TestDefaultWindowWidensForABurst(t *testing.T) {
	for node, roundTrips := range map[string]time.Duration{"a": 1, "b": 2} {
		t.Run(node, func(t *testing.T) {
			simulateWindow(t, 1, 0, func(t *testing.T, s *windowSite) {
				outcomes := s.burst(node, 2048, time.Minute)
				requireSuccess(t, outcomes)
				require.Less(t, slowest(outcomes), 8*roundTrips*windowRoundTrip)
			})
		})
	}
}

// With 64 commands in flight, a follower serves about 1,000 calls a second.
func TestDefaultWindowServesSteadyTrafficOnAFollower(t *testing.T) {
	simulateWindow(t, 1, 0, func(t *testing.T, s *windowSite) {
		requireSuccess(t, s.begin(load{node: "b", calls: 30, steps: 80, timeout: 300 * time.Millisecond})())
	})
}

// Apply does 200 commands a second, so each call waits 1.5 s if the calls are served in order and Apply never
// rests. It rests for two round trips after a batch that has the whole window, and the order of goroutines decides
// how often that is. If it is after each batch, the last call waits 2.6 s.
func TestCallersOfAFullWindowAreServedInOrder(t *testing.T) {
	simulateWindow(t, 1, 0, func(t *testing.T, s *windowSite) {
		s.slowApply(5*time.Millisecond, s.voters...)
		burst := s.begin(load{node: "b", calls: 300, timeout: 3 * time.Second})
		time.Sleep(time.Millisecond)
		steady := s.begin(load{node: "b", calls: 2, steps: 400, timeout: 3 * time.Second})
		outcomes := slices.Concat(burst(), steady())
		requireSuccess(t, outcomes)
		require.Less(t, longestOvertaking(outcomes), time.Second, "only commands in flight overtake each other")
	})
}

// longestOvertaking returns how long a call has ended before one that began earlier, at most.
func longestOvertaking(outcomes []outcome) (longest time.Duration) {
	for _, earlier := range outcomes {
		for _, later := range outcomes {
			if earlier.began.Before(later.began) {
				longest = max(longest, earlier.ended().Sub(later.ended()))
			}
		}
	}
	return longest
}

func TestDefaultWindowKeepsServingInAnOverload(t *testing.T) {
	const ms = time.Millisecond
	for _, row := range []struct {
		name          string
		each          time.Duration // of Apply, for a command
		slow          []string
		loads         []load
		wantInASecond int
	}{
		{"slow nodes", 2 * ms, []string{"a", "b", "c"}, []load{{node: "b", calls: 8, steps: 300, timeout: time.Second}}, 450},
		// The follower cannot see that Apply, so its window widens until callers give up.
		{"a slow leader", 2 * ms, []string{"a"}, []load{{node: "b", calls: 8, steps: 1200, timeout: 600 * ms}}, 350},
		{"early cancellations", 2 * ms, []string{"a", "b", "c"}, []load{
			{node: "b", calls: 10, steps: 300, timeout: time.Second}, {node: "b", calls: 1, steps: 300, timeout: 8 * ms},
		}, 450},
		{"64 commands of each node take twice the timeout", 10 * ms, []string{"a", "b", "c"}, []load{
			{node: "a", calls: 1, steps: 1500, timeout: time.Second},
			{node: "b", calls: 1, steps: 1500, timeout: time.Second},
			{node: "c", calls: 1, steps: 1500, timeout: time.Second},
		}, 40},
	} {
		t.Run(row.name, func(t *testing.T) {
			simulateWindow(t, 1, 0, func(t *testing.T, s *windowSite) {
				s.slowApply(row.each, row.slow...)
				successes := countErrors(s.offer(row.loads...), nil)
				require.GreaterOrEqual(t, successes*100/row.loads[0].steps, row.wantInASecond)
			})
		})
	}
}

// The quick commands have never filled the window, so the burst finds it narrow. All of it would take 4 s.
func TestBurstOfSlowCommandsLeavesRoomForReads(t *testing.T) {
	simulateWindow(t, 1, 0, func(t *testing.T, s *windowSite) {
		requireSuccess(t, s.begin(load{node: "b", calls: 4, steps: 50, timeout: time.Second})())
		s.slowApply(10*time.Millisecond, s.voters...)
		burst := s.begin(load{node: "b", calls: 400, timeout: time.Minute})
		for range 3 {
			time.Sleep(300 * time.Millisecond)
			require.NoError(t, s.servers["b"].Node.Barrier(s.within(time.Second)))
		}
		requireSuccess(t, burst())
	})
}

// The leader crashes while the windows are wide. Some callers give up, and some or all ids expire.
func TestDefaultWindowAppliesOnceThroughEvictionAndACrash(t *testing.T) {
	sim.Seeds(t, 1, func(t *testing.T, seed uint64) {
		simulateWindow(t, seed, 0, func(t *testing.T, s *windowSite) {
			before := s.otherEntries("b")
			var waits []func() []outcome
			for _, node := range s.voters {
				waits = append(waits,
					s.begin(load{node: node, calls: 30, steps: 40, timeout: time.Minute}),
					s.begin(load{node: node, calls: 1, steps: 40, timeout: 250 * time.Millisecond}))
			}
			time.Sleep(200*time.Millisecond + time.Duration(seed%7)*13*time.Millisecond)
			require.Greater(t, s.otherEntries("c"), before, "further ids")
			s.Link("a", "b").Set(sim.Faults{Delay: sim.Constant(400 * time.Millisecond)})
			s.openSessions("a", raft.MaxSessions-int(seed%4)*4)
			s.crash("a")
			var outcomes []outcome
			for _, wait := range waits {
				outcomes = slices.Concat(outcomes, wait())
			}
			s.requireTrueAnswers(outcomes, "b", "c")
		})
	})
}

// Apply falls 30 s behind on every node, so no node is a better holder.
func TestLeasesOutlastABacklogOfAllNodes(t *testing.T) {
	simulateWindow(t, 1, 256, func(t *testing.T, s *windowSite) {
		held, err := s.servers["b"].Leases.Acquire(t.Context(), "job")
		require.NoError(t, err)
		requireSuccess(t, s.burst("b", 256, time.Minute)) // opens the ids
		s.slowApply(120*time.Millisecond, s.voters...)
		burst := s.begin(load{node: "b", calls: 256, timeout: time.Minute})
		time.Sleep(15 * time.Second)
		require.Error(t, s.servers["b"].Node.CheckAvailable(s.within(time.Second)), "a probe keeps its limit")
		requireSuccess(t, burst())
		require.NoError(t, context.Cause(held.Context()))
	})
}

func TestNodeWhoseApplyHangsLosesItsLease(t *testing.T) {
	for _, node := range []string{"a", "b"} {
		t.Run(node, func(t *testing.T) {
			simulateWindow(t, 1, 0, func(t *testing.T, s *windowSite) {
				held, err := s.servers[node].Leases.Acquire(t.Context(), "job")
				require.NoError(t, err)
				s.states[node].pause.Store(int64(30 * time.Second))
				for range 25 {
					s.burst("c", 1, time.Second)
					time.Sleep(time.Second)
					if held.Context().Err() != nil {
						return
					}
				}
				t.Error("the node still has the lease")
			})
		})
	}
}
