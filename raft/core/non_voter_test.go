package core

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// startWithLearner returns a group with the leader a, the voters b and c, and the learner d.
func startWithLearner(t *testing.T) *script {
	s := newScript(t)
	s.doAll("new a b c | d\nelect a\nrun 1s\nexpect role a leader")
	return s
}

func isAppendToC(m *Message) bool   { return m.Kind == MsgAppend && m.To == "c" }
func isAppendReply(m *Message) bool { return m.Kind == MsgAppendReply }

// electB lets b win an election before any other node times out.
func electB(s *script) { s.doAll("wait 2s\ntimeout b\ndeliver all\nexpect role b leader") }

// Only a has the change that makes d a voter. The next leader, b, reaches only d and fails. If d had got
// the first entry of b, it would refuse to vote for a, and would not campaign.
func TestNodeWithoutAVoteDoesNotPreventAnElection(t *testing.T) {
	for name, prepare := range map[string]string{
		"learner":      "",
		"removed node": "reconfigure a a b c\nrun 1s\nreconfigure a a b c d\nrun 300ms", // d catches up
	} {
		t.Run(name, func(t *testing.T) {
			s := startWithLearner(t)
			s.doAll(prepare)
			s.doAll("cut a\nreconfigure a a b c d\nrun 950ms")
			require.True(t, s.core("a").Membership().IsVoter("d"))
			require.False(t, s.core("b").Membership().IsVoter("d"))
			s.lose = isAppendToC
			electB(s)
			s.doAll("run 300ms\ncrash b\ntick a 0s\nheal")
			s.lose = nil
			s.do("run 60s")
			require.NotEqual(t, "none", s.leader(), "a, c and d run, and reach each other")
		})
	}
}

// Until a learner knows the new leader, it forwards commands to the old one, which may have stopped.
func TestLearnerHearsOfANewLeaderBeforeItsFirstCommit(t *testing.T) {
	s := startWithLearner(t)
	s.do("crash a")
	s.lose = isAppendReply
	electB(s)
	require.Equal(t, "b", s.core("d").Leader())
}

func TestLearnerNeedsNoHeartbeatToGetTheEntriesOfANewLeader(t *testing.T) {
	s := startWithLearner(t)
	s.do("crash a")
	electB(s)
	require.Equal(t, s.core("b").LastIndex(), s.core("d").LastIndex())
}

// A voter that becomes a learner is in both lists during the change, and the commit needs its log.
func TestNewLeaderFinishesADemotion(t *testing.T) {
	s := startWithLearner(t)
	s.lose = isAppendReply
	s.doAll("reconfigure a b | a c d\ndeliver all\ncrash a")
	s.lose = nil
	s.doAll("run 60s\nexpect role b leader")
	require.False(t, s.core("b").MembershipChanging())
}

// startLeaderThatCannotCommit returns a group in which d has missed committed entries. Then b has become
// the leader, but its entries do not reach c, as if c had to copy a large snapshot first.
func startLeaderThatCannotCommit(t *testing.T, compact bool) (s *script, committed uint64) {
	s = startWithLearner(t)
	s.doAll("cut d\npropose a x y z\nrun 900ms\ncrash a\nheal")
	committed = s.core("b").CommitIndex()
	require.Greater(t, committed, s.core("d").LastIndex())
	if compact {
		s.do("snapshot b " + itoa(committed))
		s.do("compact b " + itoa(committed))
	}
	s.lose = isAppendToC
	electB(s)
	s.doAll("run 1s\nexpect role b leader")
	require.Equal(t, committed, s.core("b").CommitIndex())
	return s, committed
}

func TestLearnerOfALeaderThatCannotCommit(t *testing.T) {
	// The learner hears heartbeats, so its status calls its data fresh.
	t.Run("catches up", func(t *testing.T) {
		s, committed := startLeaderThatCannotCommit(t, false)
		require.Equal(t, committed, s.core("d").CommitIndex())
		require.Equal(t, committed, s.core("d").LastIndex())
	})
	t.Run("is offered a snapshot", func(t *testing.T) {
		s, committed := startLeaderThatCannotCommit(t, true)
		require.Equal(t, committed, s.core("d").OfferedSnapshot.Index)
	})
	t.Run("then gets only heartbeats", func(t *testing.T) {
		s, _ := startLeaderThatCannotCommit(t, false)
		s.lose = func(m *Message) bool {
			require.True(t, m.To != "d" || m.Kind == MsgHeartbeat, "d gets a message of the kind %s", m.Kind)
			return isAppendToC(m)
		}
		s.doAll("run 10s\nexpect role b leader")
	})
	t.Run("gets the rest with the first commit", func(t *testing.T) {
		s, committed := startLeaderThatCannotCommit(t, false)
		s.lose = nil
		for i := 0; s.core("b").CommitIndex() == committed; i++ {
			require.Less(t, i, 20)
			s.doAll("heartbeat b\ndeliver all")
		}
		require.Equal(t, s.core("b").LastIndex(), s.core("d").LastIndex())
	})
}

// The leader cannot commit, because c needs a snapshot. The learner has all that it may get, and misses
// a few heartbeats once.
func TestHeldBackLearnerIsNotCalledStuck(t *testing.T) {
	s := newScript(t)
	s.config.Confirmations = true
	s.doAll("new a b c | d\nelect a\nrun 1s")
	s.lose = isAppendToC
	s.doAll("propose a x\nrun 1s\ncrash a")
	committed := itoa(s.core("b").CommitIndex())
	s.do("snapshot b " + committed)
	s.do("compact b " + committed)
	s.lose = nil
	electB(s)
	s.do("run 4s")
	s.lose = func(m *Message) bool { return m.Kind == MsgHeartbeat && m.To == "d" }
	s.do("run 400ms")
	s.lose = nil
	s.doAll("run 1400ms\nexpect role b leader")
	require.Contains(t, s.core("b").StuckReason(), "need a snapshot: a, c")
}

// The leader fails before it has committed the removal of d. The next one has to tell d.
func TestNewLeaderTellsARemovedNode(t *testing.T) {
	for name, lose := range map[string]func(m *Message) bool{
		"it has the removal":   isAppendReply,
		"it lacks the removal": func(m *Message) bool { return isAppendReply(m) || m.To == "d" },
	} {
		t.Run(name, func(t *testing.T) {
			s := startWithLearner(t)
			s.lose = lose
			s.doAll("reconfigure a a b c\ndeliver all\ncrash a")
			s.lose = isAppendToC
			electB(s)
			s.do("run 300ms")
			s.lose = nil
			s.do("run 5s")
			require.False(t, s.core("d").MembershipChanging())
			require.False(t, s.core("d").Membership().Contains("d"))
		})
	}
}

// Only b has the removal of d, behind more entries than fit into one window. It forgets d at its first commit.
func TestNewLeaderTellsARemovedNodeBehindABacklog(t *testing.T) {
	s := newScript(t)
	s.doAll("set bytes 1\nset inflight 4\nnew a b c d e | f\nelect a\nrun 1s")
	require.False(t, s.core("f").Removed())
	s.lose = func(m *Message) bool { return m.Kind == MsgAppend && m.To != "b" }
	s.doAll("propose a 1 2 3 4 5 6 7 8 9 10\nreconfigure a a b c d e\nrun 500ms\ncrash a")
	require.False(t, s.core("b").Membership().Contains("f"))
	s.lose = isAppendToC
	s.do("crash e")
	electB(s)
	s.do("run 300ms")
	s.lose = nil
	s.do("run 1s")
	require.False(t, s.core("f").Removed(), "it waits for two election timeouts")
	s.do("run 3s")
	require.True(t, s.core("f").Removed())
}
