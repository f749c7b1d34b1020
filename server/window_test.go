package server_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/core"
	"github.com/parley-go/parley/server"
	"github.com/parley-go/parley/transport/sim"
)

// This file tests Config.MaxInFlight. verify/recovery tests it under steady traffic, and in crowds.

func TestMaxInFlightOutOfRangeIsRefused(t *testing.T) {
	for _, value := range []int{-1, 1, 63, 1025} {
		t.Run(fmt.Sprint(value), func(t *testing.T) {
			config := configure(t, "-name", "a", "-voters", "a", "-plaintext")
			config.MaxInFlight = value
			_, err := server.Start(config)
			require.ErrorIs(t, err, server.ErrInvalid)
			require.ErrorContains(t, err, fmt.Sprintf("Config.MaxInFlight is %d: must be from 64 to 1024", value))
		})
	}
}

func TestMaxInFlightAndRaftMaxInFlightMustAgree(t *testing.T) {
	config := configure(t, "-name", "a", "-voters", "a", "-plaintext")
	config.MaxInFlight, config.Raft.MaxInFlight = 128, 256
	_, err := server.Start(config)
	require.ErrorIs(t, err, server.ErrInvalid)
	require.ErrorContains(t, err, "Config.Raft.MaxInFlight is 256: must be 0 if MaxInFlight is set")
}

func TestMaxInFlightLimitsTheCommandsInFlight(t *testing.T) {
	for _, row := range []struct{ setting, size, want int }{
		{setting: 64, want: 64},
		{setting: 128, want: 128},
		{setting: 1024, size: 1 << 10, want: 1024},
		{setting: 320, size: 8<<10 - core.EntryOverhead, want: 64 + 256}, // 2 MiB
	} {
		t.Run(fmt.Sprintf("%d,%d bytes", row.setting, row.size), func(t *testing.T) {
			simulateWindow(t, 1, row.setting, func(t *testing.T, s *windowSite) {
				before := s.otherEntries("a")
				requireSuccess(t, s.burst("a", row.want, time.Minute))
				require.Equal(t, row.want/64-1, s.otherEntries("a")-before, "further sessions")

				before = s.entries("a")
				s.Hold("b", "a")
				s.Hold("c", "a")
				sent := s.begin(load{node: "a", calls: row.want + 100, size: row.size, timeout: time.Second})
				time.Sleep(10 * time.Millisecond)
				waiting := s.begin(load{node: "a", calls: 1, size: row.size, timeout: 100 * time.Millisecond})()
				require.Equal(t, row.want, s.entries("a")-before, "commands in flight")
				require.ErrorIs(t, waiting[0].err, raft.ErrDropped)
				require.ErrorContains(t, waiting[0].err, "MaxInFlight")

				s.Release("b", "a")
				s.Release("c", "a")
				requireSuccess(t, sent())
			})
		})
	}
}

func TestLightLoadOpensNoFurtherSession(t *testing.T) {
	simulateWindow(t, 1, 1024, func(t *testing.T, s *windowSite) {
		before := s.otherEntries("a")
		requireSuccess(t, s.begin(load{node: "b", calls: 5, steps: 30, timeout: time.Second})())
		require.Equal(t, before, s.otherEntries("a"))
	})
}

// The sessions open side by side in one round trip. Then each lane serves a quarter of the calls, in three.
func TestBurstIsSpreadOverAllSessions(t *testing.T) {
	simulateWindow(t, 1, 256, func(t *testing.T, s *windowSite) {
		outcomes := s.burst("a", 700, time.Minute)
		requireSuccess(t, outcomes)
		require.Less(t, slowest(outcomes), 5*windowRoundTrip)
	})
}

// The large command takes a second, and the window of its session cannot move past it.
func TestSlowCommandDelaysOnlyItsOwnSession(t *testing.T) {
	simulateWindow(t, 1, 256, func(t *testing.T, s *windowSite) {
		s.Link("b", "a").Set(sim.Faults{Bandwidth: 1_000_000})
		large := s.begin(load{node: "b", calls: 1, size: 1_000_000, timeout: time.Minute})
		time.Sleep(time.Millisecond)
		outcomes := s.begin(load{node: "b", calls: 5, steps: 100, timeout: time.Minute})()
		require.Greater(t, slowest(large()), time.Second)
		requireSuccess(t, outcomes)
		delayed := slices.DeleteFunc(outcomes, func(o outcome) bool { return o.took < 500*time.Millisecond })
		require.Less(t, len(delayed), 3*raft.MaxOutstanding)
	})
}

func TestWideWindowsApplyOnceThroughTheCrashOfTheLeader(t *testing.T) {
	for name, crashAt := range map[string]time.Duration{
		"while sessions open":         40 * time.Millisecond,
		"while commands are answered": 100 * time.Millisecond,
	} {
		t.Run(name, func(t *testing.T) {
			sim.Seeds(t, 1, func(t *testing.T, seed uint64) {
				simulateWindow(t, seed, 256, func(t *testing.T, s *windowSite) {
					before := s.otherEntries("b")
					onLeader := s.begin(load{node: "a", calls: 100, steps: 5, timeout: time.Minute})
					burst := s.begin(load{node: "b", calls: 256, timeout: time.Minute})
					steady := s.begin(load{node: "c", calls: 2, steps: 200, timeout: time.Minute})
					time.Sleep(crashAt)
					s.crash("a")
					survivors := slices.Concat(burst(), steady())
					requireSuccess(t, survivors)
					s.requireTrueAnswers(slices.Concat(survivors, onLeader()), "b", "c")
					require.Greater(t, s.otherEntries("b")-before, raft.MaxOutstanding, "repeated commands")
				})
			})
		})
	}
}

func TestWideWindowsReplaceExpiredSessions(t *testing.T) {
	simulateWindow(t, 1, 256, func(t *testing.T, s *windowSite) {
		requireSuccess(t, s.burst("b", 256, time.Minute))
		s.evictSessions("a")
		before := s.otherEntries("a")
		outcomes := s.burst("b", 256, time.Minute)
		requireSuccess(t, outcomes)
		s.requireTrueAnswers(outcomes, s.voters...)
		require.Less(t, s.otherEntries("a")-before, 2*256, "refused commands and openings")
	})
}

// The group applies the commands, their answers are lost, and their sessions expire before they are repeated.
func TestUncertainCommandDoesNotMoveToANewSession(t *testing.T) {
	simulateWindow(t, 1, 256, func(t *testing.T, s *windowSite) {
		requireSuccess(t, s.burst("b", 256, time.Minute))
		s.Cut("a", "b")
		wait := s.begin(load{node: "b", calls: 320, timeout: time.Minute})
		time.Sleep(2 * windowRoundTrip)
		s.evictSessions("a")
		s.crash("a")
		outcomes := wait()
		s.requireTrueAnswers(outcomes, "b", "c")
		require.Equal(t, 256, countErrors(outcomes, raft.ErrSessionExpired))
		require.Equal(t, 256, countErrors(outcomes, raft.ErrUncertain))
		require.Equal(t, 64, countErrors(outcomes, nil), "calls that had only waited for a place")
	})
}

// An attempt to open a session stays in the log if its caller gives up.
func TestWideWindowsOpenEachSessionOnceInAStall(t *testing.T) {
	simulateWindow(t, 1, 256, func(t *testing.T, s *windowSite) {
		before := s.otherEntries("a")
		for _, state := range s.states {
			state.pause.Store(int64(300 * time.Millisecond))
		}
		outcomes := s.begin(load{node: "a", calls: 30, steps: 40, timeout: 80 * time.Millisecond})()
		s.requireTrueAnswers(outcomes, s.voters...)
		require.Positive(t, countErrors(outcomes, raft.ErrDropped))
		require.Positive(t, countErrors(outcomes, raft.ErrUncertain))
		require.NoError(t, outcomes[len(outcomes)-1].err)
		require.Equal(t, 3, s.otherEntries("a")-before)
	})
}

// An opening waits 6.4 s behind the first commands, which is longer than the timeout of a forwarded request.
// If each success began new openings, their ids would evict all other sessions in a long overload.
func TestOpeningsOutlastASlowApply(t *testing.T) {
	for _, node := range []string{"a", "b"} {
		t.Run(node, func(t *testing.T) {
			simulateWindow(t, 1, 256, func(t *testing.T, s *windowSite) {
				s.slowApply(100*time.Millisecond, s.voters...)
				requireSuccess(t, s.burst(node, 400, time.Hour))

				s.slowApply(0, s.voters...)
				time.Sleep(10 * time.Second) // a stalled leader hands over to a node that recovers first, which adds an entry
				before := s.otherEntries("a")
				requireSuccess(t, s.burst(node, 256, time.Minute))
				require.Equal(t, before, s.otherEntries("a"), "the ids are open")
			})
		})
	}
}

func TestWideWindowsGiveTrueAnswersDuringClose(t *testing.T) {
	for _, row := range []struct {
		name, node string
		closeAt    time.Duration
	}{
		{"leader that opens sessions", "a", 25 * time.Millisecond},
		{"follower that opens sessions", "b", 25 * time.Millisecond},
		{"follower with open sessions", "b", 105 * time.Millisecond},
	} {
		t.Run(row.name, func(t *testing.T) {
			simulateWindow(t, 1, 256, func(t *testing.T, s *windowSite) {
				burst := s.begin(load{node: row.node, calls: 256, timeout: time.Hour})
				steady := s.begin(load{node: row.node, calls: 10, steps: 40, timeout: time.Hour})
				time.Sleep(row.closeAt)
				require.NoError(t, s.servers[row.node].Close())
				outcomes := slices.Concat(burst(), steady())
				s.requireTrueAnswers(outcomes, "c")
				require.Positive(t, countErrors(outcomes, nil))
				require.Positive(t, countErrors(outcomes, raft.ErrClosed))
				require.Less(t, slowest(outcomes), 3*time.Second)
			})
		})
	}
}

func TestTaskCanProposeABurstDuringClose(t *testing.T) {
	simulateWindow(t, 1, 256, func(t *testing.T, s *windowSite) {
		var outcomes []outcome
		s.servers["b"].Go(func(ctx context.Context) error {
			<-ctx.Done()
			outcomes = s.burst("b", 200, time.Minute)
			return nil
		})
		require.NoError(t, s.servers["b"].Close())
		require.Equal(t, 200, countErrors(outcomes, nil))
		s.requireTrueAnswers(outcomes, "a")
	})
}

func TestWideWindowsWithoutAQuorumDropCallsAndDoNotDelayClose(t *testing.T) {
	simulateWindow(t, 1, 256, func(t *testing.T, s *windowSite) {
		s.crash("a")
		s.crash("c")
		time.Sleep(5 * time.Second)
		outcomes := s.burst("b", 300, time.Second)
		require.Equal(t, 300, countErrors(outcomes, raft.ErrDropped))
		require.Equal(t, 300, countErrors(outcomes, context.DeadlineExceeded))
		require.Zero(t, countErrors(outcomes, raft.ErrUncertain))
		require.Equal(t, time.Second, slowest(outcomes))

		began := time.Now()
		require.NoError(t, s.servers["b"].Close())
		require.Less(t, time.Since(began), 3*time.Second)
		outcomes = s.burst("b", 300, time.Minute)
		require.Equal(t, 300, countErrors(outcomes, raft.ErrDropped))
		require.Equal(t, 300, countErrors(outcomes, raft.ErrClosed))
	})
}

func TestWideWindowsGiveTrueAnswersOnARemovedNode(t *testing.T) {
	simulateWindow(t, 1, 256, func(t *testing.T, s *windowSite) {
		wait := s.begin(load{node: "b", calls: 40, steps: 15, timeout: 30 * time.Second})
		require.NoError(t, s.servers["a"].Node.Remove(s.within(time.Minute), "b"))
		s.requireTrueAnswers(wait(), "a")
		time.Sleep(10 * time.Second)
		outcomes := s.burst("b", 300, time.Minute)
		require.Equal(t, 300, countErrors(outcomes, raft.ErrDropped))
		require.Equal(t, 300, countErrors(outcomes, raft.ErrRemoved))
	})
}
