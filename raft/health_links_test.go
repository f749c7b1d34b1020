package raft_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
)

func TestLeaderMayNotStopIfTheOthersCannotReachEachOther(t *testing.T) {
	deploy(t, func(t *testing.T, d *deployment) {
		require.Nil(t, d.health("a").Unreachable)
		d.Cut("b", "c")
		h := d.health("a")
		require.Equal(t, map[string][]string{"b": {"c"}, "c": {"b"}}, h.Unreachable)
		require.Zero(t, h.FailureTolerance)
		require.ErrorIs(t, h.CanStop("a"), raft.ErrUnsafe)
		require.ErrorContains(t, h.CanStop("a"), `"b" cannot reach ["c"]`)
		require.NoError(t, h.CanStop("b"), "the leader reaches c")
		require.ErrorIs(t, h.CanStop("b", "c"), raft.ErrUnsafe)
		require.ErrorIs(t, d.nodes["a"].Remove(d.ctx, "a"), raft.ErrUnsafe)

		d.Heal()
		require.NoError(t, d.hosts["a"].CanStop(d.ctx))
		d.Partition(abc[:2], abc[2:])
		began := d.Elapsed()
		require.Nil(t, d.health("a").Unreachable, "a silent voter is no broken link")
		require.Less(t, d.Elapsed()-began, raft.DefaultElection*5/4)
	})
}

func TestLeaderMayStopIfAMajorityOfTheOthersIsConnected(t *testing.T) {
	deploy(t, func(t *testing.T, d *deployment) {
		d.start(abc, "d", "e")
		require.NoError(t, d.nodes["a"].AddVoter(d.ctx, "d"))
		require.NoError(t, d.nodes["a"].AddVoter(d.ctx, "e"))
		d.Cut("b", "c")
		d.Cut("d", "c")
		h := d.health("a")
		require.Equal(t, 1, h.FailureTolerance)
		require.NoError(t, h.CanStop("a"))
		require.NoError(t, h.CanStop("d", "e"))
		require.ErrorIs(t, h.CanStop("a", "e"), raft.ErrUnsafe)

		// e reaches all, but cannot win an election if its log is shorter than theirs.
		d.Cut("b", "d")
		require.ErrorIs(t, d.hosts["a"].CanStop(d.ctx), raft.ErrUnsafe)
	})
}
