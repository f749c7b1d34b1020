package raft_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

// withLongCopy runs f with the voters a, b and c, of which a leads, and the empty nodes d and e. These
// need 10 s for the data, which is more than the timeout of a forwarded request. The change needs them.
// With the default limits, most of the data is in a snapshot.
func withLongCopy(t *testing.T, f func(t *testing.T, s *simulatedGroup, to raft.Membership)) {
	t.Run("snapshot", func(t *testing.T) { withSnapshotBytes(t, 0, f) })
	t.Run("log", func(t *testing.T) { withSnapshotBytes(t, raft.DefaultSnapshotBytes, f) })
}

func withSnapshotBytes(t *testing.T, limit int64, f func(t *testing.T, s *simulatedGroup, to raft.Membership)) {
	simulate(t, noFaults, raft.Config{Voters: abc, JoinIfNotVoter: true, SnapshotBytes: limit}, func(t *testing.T, s *simulatedGroup) {
		ctx, cancel := timeout(s, time.Minute)
		defer cancel()
		s.start(abc...)
		a := s.nodes["a"]
		require.NoError(t, a.Ready(ctx))
		require.NoError(t, a.TransferLeadership(ctx, "a"))
		for range 100 {
			_, err := a.Propose(ctx, make([]byte, 100_000))
			require.NoError(t, err)
		}
		s.pass(2 * time.Second)
		require.Equal(t, limit == 0, a.Stats().Snapshots > 0)
		for _, name := range []string{"d", "e"} {
			s.start(name)
			for _, from := range abc {
				s.Link(from, name).Set(sim.Faults{Bandwidth: 1_000_000})
			}
		}
		f(t, s, raft.Membership{Voters: []string{"b", "d", "e"}})
	})
}

// reconfigureWithin calls Reconfigure on a node.
func (s *simulatedGroup) reconfigureWithin(d time.Duration, name string, to raft.Membership) error {
	ctx, cancel := context.WithTimeout(s.T().Context(), d)
	defer cancel()
	return s.node(name).Reconfigure(ctx, to)
}

func TestWritesGoOnWhileNewVotersCatchUp(t *testing.T) {
	withLongCopy(t, func(t *testing.T, s *simulatedGroup, to raft.Membership) {
		to.Voters = []string{"a", "d", "e"}
		ctx, cancel := timeout(s, time.Minute)
		defer cancel()
		done := make(chan error, 1)
		go func() { done <- s.reconfigureWithin(15*time.Second, "a", to) }()
		for len(done) == 0 {
			began := s.Elapsed()
			_, err := s.nodes["a"].Propose(ctx, []byte("x"))
			require.NoError(t, err)
			require.Less(t, s.Elapsed()-began, time.Second)
			s.pass(100 * time.Millisecond)
		}
		require.NoError(t, <-done)
	})
}

func TestGroupGoesOnIfNewVotersStopDuringTheCopy(t *testing.T) {
	withLongCopy(t, func(t *testing.T, s *simulatedGroup, to raft.Membership) {
		time.AfterFunc(5*time.Second, func() { s.Partition(abc, []string{"d", "e"}) })
		require.Error(t, s.reconfigureWithin(15*time.Second, "a", to))
		require.Equal(t, abc, s.nodes["a"].Status().Membership.Voters)
		ctx, cancel := timeout(s, time.Second)
		defer cancel()
		_, err := s.nodes["a"].Propose(ctx, []byte("x"))
		require.NoError(t, err)
	})
}

func TestLongChangeThroughAFollowerSurvivesTheLeader(t *testing.T) {
	withLongCopy(t, func(t *testing.T, s *simulatedGroup, to raft.Membership) {
		time.AfterFunc(3*time.Second, func() { _ = s.node("a").Close() })
		require.NoError(t, s.reconfigureWithin(30*time.Second, "b", to))
	})
}

// The leader forgets the new voters between the calls, but they keep what they have got.
func TestShortCallsFinishALongChange(t *testing.T) {
	withLongCopy(t, func(t *testing.T, s *simulatedGroup, to raft.Membership) {
		for calls := 1; s.reconfigureWithin(2*time.Second, "b", to) != nil; calls++ {
			require.Less(t, calls, 8)
			s.pass(2 * time.Second)
		}
	})
}

// After its first request has timed out, b waits for its state machine before it sends the next one.
func TestLongChangeThroughAFollowerThatLags(t *testing.T) {
	withLongCopy(t, func(t *testing.T, s *simulatedGroup, to raft.Membership) {
		time.AfterFunc(7*time.Second, s.states["b"].block())
		_, err := s.nodes["a"].Propose(t.Context(), []byte("x"))
		require.NoError(t, err)
		require.NoError(t, s.reconfigureWithin(14*time.Second, "b", to))
	})
}
