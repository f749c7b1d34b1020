package core

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPreCandidateYieldsOnceAfterASplitVote(t *testing.T) {
	s := newTestNode(t, 5, 1, 2)
	s.receive(Message{Kind: MsgVote, From: "c", Term: 6, Index: 2, LogTerm: 2})
	roleAfterPreVote := func(last uint64) Role {
		s.now = s.NextTick()
		s.Tick(s.now)
		s.receive(Message{Kind: MsgPreVote, From: "b", Term: 7, Index: last, LogTerm: 2})
		return s.Role()
	}
	require.Equal(t, PreCandidate, roleAfterPreVote(2), "the same log and a higher name")
	require.Equal(t, Follower, roleAfterPreVote(3))
	require.Equal(t, PreCandidate, roleAfterPreVote(3), "b has had its chance")
}

func TestEqualPreCandidateYieldsWheneverItsLeaderIsSilent(t *testing.T) {
	config := testConfig
	config.ID = "c"
	s := startTestNode(t, config, State{Hard: HardState{Term: 5}, Entries: logOf(abc, 1, 2)})
	for range 2 {
		s.receive(Message{Kind: MsgHeartbeat, From: "a", Term: 5})
		s.become(PreCandidate)
		s.receive(Message{Kind: MsgPreVote, From: "b", Term: 6, Index: 2, LogTerm: 2})
		require.Equal(t, Follower, s.Role())
	}
}

func TestPreCandidateDoesNotYieldToTheLeaderThatItHasLost(t *testing.T) {
	config := testConfig
	config.ID = "c"
	s := startTestNode(t, config, State{Hard: HardState{Term: 5}, Entries: logOf(abc, 1, 2)})
	s.receive(Message{Kind: MsgHeartbeat, From: "a", Term: 5})
	s.become(PreCandidate)
	s.receive(Message{Kind: MsgPreVote, From: "a", Term: 6, Index: 2, LogTerm: 2})
	require.Equal(t, PreCandidate, s.Role())
}
