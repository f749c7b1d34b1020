package core

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// startLeaderWithBacklog returns a leader with leases that has sent 1,000 entries.
func startLeaderWithBacklog(t *testing.T) *testNode {
	config := testConfig
	config.Confirmations, config.Lease = true, config.Election/2
	s := startLeader(t, config)
	_, err := s.Propose(s.now, make([]Entry, 1000))
	require.NoError(t, err)
	return s
}

// trickle lets followers acknowledge one entry for each heartbeat. It reports whether the leader has
// asked one of them to campaign without the rest.
func (s *testNode) trickle(d time.Duration, followers ...string) (forced bool) {
	for end := s.now + d; s.now < end; {
		s.nextHeartbeat()
		forced = forced || slices.ContainsFunc(s.sent, func(m Message) bool { return m.Kind == MsgConfirm && m.Force })
		for _, name := range followers {
			s.receive(Message{Kind: MsgAppendReply, From: name, Term: s.term, Index: s.peer(name).matchIndex + 1, Round: s.leaderState.round})
		}
	}
	return forced
}

func TestLateLeaderNamesTheCause(t *testing.T) {
	s := startLeaderWithBacklog(t)
	s.trickle(5*time.Second, "b")
	require.Empty(t, s.StuckReason())
	s.trickle(time.Second, "b")
	require.Regexp(t, "more than 5s.*have not reached b, so.*silent.*: c$", s.StuckReason())
	s.receive(Message{Kind: MsgHeartbeatReply, From: "b", Term: s.term, Index: s.LastIndex(), Hint: s.commitIndex})
	require.Contains(t, s.StuckReason(), "the storage is too slow on b;")
	s.receive(Message{Kind: MsgAppendReply, From: "b", Term: s.term, Index: s.LastIndex()})
	require.Empty(t, s.StuckReason())
}

func TestLateLeaderHandsOverWithoutItsBacklog(t *testing.T) {
	s := startLeaderWithBacklog(t)
	s.trickle(2*time.Second, "b", "c")
	require.NoError(t, s.TransferLeadership(s.now, "b"))
	require.False(t, s.trickle(3*time.Second, "b", "c"))
	require.True(t, s.hasLease())
	require.True(t, s.trickle(time.Second, "b", "c"))
	require.False(t, s.hasLease())
	s.receive(Message{Kind: MsgVote, From: "b", Term: s.term + 1, Index: s.commitIndex, LogTerm: s.term, Force: true})
	require.GreaterOrEqual(t, s.NextTick(), s.now+4*time.Second, "the others campaign first")
}

func TestTransferWaitsForABacklogOfAnyLength(t *testing.T) {
	for backlog := time.Second / 2; backlog < 5*time.Second; backlog += time.Second / 2 {
		s := startLeaderWithBacklog(t)
		require.NoError(t, s.TransferLeadership(s.now, "b"))
		s.trickle(backlog, "b", "c")
		require.Equal(t, "b", s.Transferee(), "after %v", backlog)

		s.receive(Message{Kind: MsgAppendReply, From: "c", Term: s.term, Index: s.LastIndex()})
		s.trickle(s.config.Election+s.config.Heartbeat, "b")
		require.Empty(t, s.Transferee(), "an election timeout after the last commit")
	}
}

func TestLateLeaderSendsItsBacklogIfItsVoteIsNeeded(t *testing.T) {
	s := startLeaderWithBacklog(t)
	s.trickle(6*time.Second, "b")
	require.NoError(t, s.TransferLeadership(s.now, "c"))
	require.False(t, s.trickle(time.Second, "b"))
	require.Empty(t, s.Transferee(), "c is down")
	require.NoError(t, s.TransferLeadership(s.now, "b"))
	require.False(t, s.trickle(20*time.Second, "b"))
	require.Equal(t, MsgTimeoutNow, s.reply(Message{Kind: MsgAppendReply, From: "b", Term: s.term, Index: s.LastIndex()}).Kind)
}

func TestLeaderWithABacklogBatchesSmallEntries(t *testing.T) {
	s := startLeaderWithBacklog(t)
	sendsAtOnce := func(size int) bool {
		_, err := s.Propose(s.now, []Entry{{Data: make([]byte, size)}})
		require.NoError(t, err)
		return s.peer("b").nextIndex > s.LastIndex()
	}
	s.trickle(time.Second, "b", "c")
	require.True(t, sendsAtOnce(maxSmallAppend))
	s.trickle(time.Second, "b", "c")
	sent := s.LastIndex()
	require.False(t, sendsAtOnce(maxSmallAppend))
	require.False(t, sendsAtOnce(1), "the queue is still long")
	s.receive(Message{Kind: MsgAppendReply, From: "b", Term: s.term, Index: sent})
	require.Greater(t, s.peer("b").nextIndex, s.LastIndex())
	require.True(t, sendsAtOnce(1), "one large message is enough")
}

func TestSlowDisksAreRecognizedWhileEntriesAreOnTheirWay(t *testing.T) {
	s := startLeaderWithBacklog(t)
	s.trickle(6*time.Second, "b", "c")
	reply := Message{Kind: MsgHeartbeatReply, From: "b", Term: s.term, Index: s.LastIndex() - 1, Hint: s.commitIndex}
	s.receive(reply)
	require.Contains(t, s.StuckReason(), "have not reached b")
	s.trickle(time.Second/2, "c")
	s.receive(reply)
	require.Contains(t, s.StuckReason(), "the storage is too slow on b;")
	require.NoError(t, s.TransferLeadership(s.now, "b"))
	require.False(t, s.trickle(time.Second/2, "b", "c"))
}

func TestLateLeaderDoesNotBlameAFollowerThatHasAllEntries(t *testing.T) {
	s := startLeader(t, testConfig)
	_, err := s.Propose(s.now, make([]Entry, 1))
	require.NoError(t, err)
	for end := s.now + 6*time.Second; s.now < end; { // the leader saves nothing, and c is down
		s.now = s.NextTick()
		s.Tick(s.now)
		s.Step(s.now, &Message{Kind: MsgAppendReply, From: "b", To: "a", Disk: diskOf("b"), Term: s.term, Index: s.LastIndex(), Round: s.leaderState.round})
	}
	require.Regexp(t, "too slow on a; these voters are silent.*: c$", s.StuckReason())
}

func TestLeaderStaysLateUntilItsEntriesWaitLessThanThreeElectionTimeouts(t *testing.T) {
	s := startLeaderWithBacklog(t)
	commit := func(index uint64) {
		s.receive(Message{Kind: MsgAppendReply, From: "b", Term: s.term, Index: index})
		s.trickle(s.config.Heartbeat, "b")
	}
	var ends []uint64 // of the entries that are 6, 4 and 2 s old at the end
	for range 3 {
		_, err := s.Propose(s.now, make([]Entry, 100))
		require.NoError(t, err)
		ends = append(ends, s.LastIndex())
		s.trickle(2*time.Second, "b")
	}
	require.True(t, s.isLate())
	commit(ends[0])
	require.True(t, s.isLate())
	commit(ends[1])
	require.False(t, s.isLate())
}
