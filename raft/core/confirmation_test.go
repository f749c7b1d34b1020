package core

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func startConfirmingLeader(t *testing.T) *testNode {
	config := testConfig
	config.Confirmations = true
	return startLeader(t, config)
}

func (s *testNode) hasRequestedConfirmation() bool {
	return slices.ContainsFunc(s.sent, func(m Message) bool { return m.Kind == MsgConfirm })
}

func TestConfirmationsAreOffByDefault(t *testing.T) {
	for s := startLeader(t, testConfig); s.role == Leader; {
		s.nextHeartbeat()
		require.False(t, s.hasRequestedConfirmation())
	}
}

func TestFollowerConfirmsOnlyItsLeader(t *testing.T) {
	s := startTestNode(t, testConfig, State{Hard: HardState{Term: 3, Commit: 1}, Entries: logOf(abc, 1, 2)})
	require.Empty(t, s.receive(Message{Kind: MsgConfirm, From: "b", Term: 3}), "the node knows no leader yet")
	s.receive(Message{Kind: MsgHeartbeat, From: "b", Term: 3})
	heard := s.now
	s.now += time.Millisecond
	for _, m := range []Message{{From: "c", Term: 3}, {From: "b", Term: 2}, {From: "b", Term: 4}, {From: "b", Term: 3, Group: s.group + 1}} {
		m.Kind = MsgConfirm
		require.Empty(t, s.receive(m))
		require.Equal(t, heard, s.LastConfirmation())
	}
	require.EqualValues(t, 7, s.reply(Message{Kind: MsgConfirm, From: "b", Term: 3, Round: 7}).Round)
	require.Equal(t, s.now, s.LastConfirmation())
	require.Equal(t, heard, s.LastContact())
}

func TestReadNeedsAConfirmationOfItsRoundTermAndDisk(t *testing.T) {
	s := startConfirmingLeader(t)
	s.nextHeartbeat()
	require.NoError(t, s.ReadIndex(s.now, 1))
	round := s.leaderState.round
	for _, m := range []Message{{Term: s.term, Round: round - 1}, {Term: s.term - 1, Round: round}, {Term: s.term, Round: round, Disk: 7}} {
		m.Kind, m.From = MsgConfirmReply, "b"
		s.receive(m)
		require.Empty(t, s.Reads)
	}
	s.receive(Message{Kind: MsgConfirmReply, From: "b", Term: s.term, Round: round})
	require.Len(t, s.Reads, 1)
}

// Replies arrive steadily, but belong to heartbeats from before the read.
func TestReadOvertakesALongQueue(t *testing.T) {
	s := startConfirmingLeader(t)
	began := s.now
	require.NoError(t, s.ReadIndex(s.now, 1))
	for !s.hasRequestedConfirmation() && s.now-began < 2*s.config.Election {
		for _, from := range abc[1:] {
			s.receive(Message{Kind: MsgHeartbeatReply, From: from, Term: s.term, Index: s.LastIndex(), Hint: s.LastIndex()})
		}
		s.nextHeartbeat()
	}
	require.Equal(t, s.config.Election, s.now-began)
}

func TestOnlyAStuckLeaderLetsOthersCampaignFirst(t *testing.T) {
	for _, stuck := range []bool{false, true} {
		s := startConfirmingLeader(t)
		for s.role == Leader {
			s.nextHeartbeat()
			if stuck && s.hasRequestedConfirmation() {
				s.receive(Message{Kind: MsgConfirmReply, From: "b", Term: s.term})
			}
		}
		require.Equal(t, stuck, s.NextTick()-s.now > 2*s.config.Election)
	}
}

func TestLeaderIsStuckOnlyIfNoMajorityMakesProgress(t *testing.T) {
	for _, answerOfC := range []Message{{Kind: MsgHeartbeatReply}, {Kind: MsgConfirmReply}} {
		s := startConfirmingLeader(t)
		answerOfC.From, answerOfC.Term = "c", s.term
		answerOfC.Index, answerOfC.Hint = s.LastIndex(), s.LastIndex()
		for end := s.now + 6*s.config.Election; s.now < end; {
			s.nextHeartbeat()
			s.receive(Message{Kind: MsgConfirmReply, From: "b", Term: s.term})
			s.receive(answerOfC)
		}
		require.Equal(t, Leader, s.role)
		if answerOfC.Kind == MsgHeartbeatReply {
			require.Empty(t, s.StuckReason())
		} else {
			require.Contains(t, s.StuckReason(), "replication to b, c is stuck")
		}
	}
}
