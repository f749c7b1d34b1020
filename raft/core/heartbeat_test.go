package core

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// startLeader returns the leader a of a group a, b, c. The followers have its whole log.
func startLeader(t *testing.T, config Config) *testNode {
	s := startTestNode(t, config, State{Hard: HardState{Term: 3, Commit: 1}, Entries: logOf(abc, 1, 2)}).become(Leader)
	for _, from := range abc[1:] {
		s.receive(Message{Kind: MsgAppendReply, From: from, Term: s.term, Index: s.LastIndex(), Round: s.leaderState.round})
	}
	require.Equal(t, s.LastIndex(), s.commitIndex)
	s.sent = nil
	return s
}

// nextHeartbeat advances the time to the next heartbeat, and returns the heartbeats to b.
func (s *testNode) nextHeartbeat() []Message {
	s.sent = nil
	s.now = max(s.now, s.leaderState.heartbeatDue)
	s.Tick(s.now)
	s.flush()
	var toB []Message
	for _, m := range s.sent {
		if m.To == "b" && m.Kind == MsgHeartbeat {
			toB = append(toB, m)
		}
	}
	return toB
}

// A leader asks idle followers for a reply only as often as it needs to know that it has
// a majority.
func TestHeartbeatsToIdleFollowersRarelyNeedReplies(t *testing.T) {
	s := startLeader(t, testConfig)
	asked, beats := 0, 0
	for range 200 {
		for _, m := range s.nextHeartbeat() {
			beats++
			if m.Hint > 0 {
				require.Equal(t, s.LastIndex(), m.Hint)
				continue
			}
			asked++
			for _, from := range abc[1:] {
				s.receive(Message{Kind: MsgHeartbeatReply, From: from, Term: s.term, Round: m.Round, Index: s.LastIndex(), Hint: s.LastIndex()})
			}
		}
		require.Equal(t, Leader, s.role)
	}
	require.Equal(t, 200, beats)
	require.Equal(t, 200/3, asked, "an election timeout has ten heartbeats, and a quarter of it ends at every third")
}

// If the followers do not reply, the leader asks with every heartbeat, and steps down
// after an election timeout.
func TestHeartbeatsToSilentFollowersNeedReplies(t *testing.T) {
	s := startLeader(t, testConfig)
	began, quiet, asked := s.now, 0, 0
	for s.role == Leader {
		for _, m := range s.nextHeartbeat() {
			if m.Hint > 0 {
				require.Zero(t, asked, "there was no reply since")
				quiet++
			} else {
				asked++
			}
		}
	}
	require.Equal(t, 2, quiet)
	require.GreaterOrEqual(t, asked, 7)
	require.LessOrEqual(t, s.now-began, s.config.Election+s.config.Heartbeat)
}

// A leader asks for a reply if it needs it for anything.
func TestHeartbeatsNeedRepliesIfTheLeaderUsesThem(t *testing.T) {
	leases := testConfig
	leases.Lease = leases.Election / 2
	for name, test := range map[string]struct {
		config Config
		prior  func(s *testNode)
	}{
		"a read is waiting":                            {testConfig, func(s *testNode) { require.NoError(t, s.ReadIndex(s.now, 1)) }},
		"entries are not acknowledged":                 {testConfig, func(s *testNode) { _, err := s.Propose(s.now, []Entry{{}}); require.NoError(t, err) }},
		"a leadership transfer is in progress":         {testConfig, func(s *testNode) { require.NoError(t, s.TransferLeadership(s.now, "c")) }},
		"the leader does not know which entries b has": {testConfig, func(s *testNode) { s.peer("b").startProbing(s.leaderState.round) }},
		"b needs a snapshot":                           {testConfig, func(s *testNode) { s.peer("b").state = NeedsSnapshot }},
		"leases are enabled":                           {leases, func(*testNode) {}},
	} {
		s := startLeader(t, test.config)
		test.prior(s)
		s.flush()
		said := s.nextHeartbeat()
		require.NotEmpty(t, said, name)
		for _, m := range said {
			require.Zero(t, m.Hint, name)
		}
	}
}

// A follower replies to a heartbeat that does not ask for it if it lacks entries.
func TestFollowerWithMissingEntriesAlwaysReplies(t *testing.T) {
	s := newTestNode(t, 3, 1, 2)
	quiet := Message{Kind: MsgHeartbeat, From: "b", Term: 4, Commit: 2, Round: 9, Hint: 2}
	reply := s.reply(quiet)
	require.Equal(t, Message{Kind: MsgHeartbeatReply, From: "a", Disk: diskOf("a"), To: "b", Term: 4, Round: 9, Index: s.commitIndex, Hint: s.commitIndex}, reply,
		"after a restart, the node does not know yet that its log equals that of the leader")

	s.receive(Message{Kind: MsgAppend, From: "b", Term: 4, Index: 2, LogTerm: 2, Commit: 2, Round: 9})
	before := s.electionDeadline
	s.now += s.config.Heartbeat
	require.Empty(t, s.receive(quiet))
	require.Equal(t, s.config.Heartbeat, s.electionDeadline-before, "the heartbeat resets the election timeout")

	quiet.Hint = 0
	require.Equal(t, uint64(2), s.reply(quiet).Index)
	quiet.Hint = 3
	require.Equal(t, uint64(2), s.reply(quiet).Index)

	s.holdDisk = true // the entry is not saved
	s.receive(Message{Kind: MsgAppend, From: "b", Term: 4, Index: 2, LogTerm: 2, Commit: 2, Round: 10, Entries: []Entry{{Index: 3, Term: 4}}})
	require.Equal(t, uint64(2), s.reply(quiet).Hint)
}

// After a pause of less than an election timeout, the leader does not step down, because
// it has not asked for replies in the meantime.
func TestLeaderContinuesAfterAPause(t *testing.T) {
	for beats := range 4 {
		s := startLeader(t, testConfig)
		for range beats {
			for _, m := range s.nextHeartbeat() {
				if m.Hint == 0 {
					s.receive(Message{Kind: MsgHeartbeatReply, From: "b", Term: s.term, Round: m.Round, Index: s.LastIndex(), Hint: s.LastIndex()})
				}
			}
		}
		s.now += s.config.Election * 9 / 10 // the followers still wait for the leader
		said := s.nextHeartbeat()
		require.Equal(t, Leader, s.role, "after %d heartbeats", beats)
		require.Zero(t, said[0].Hint)
		asked := s.now
		for s.role == Leader {
			s.nextHeartbeat()
		}
		require.LessOrEqual(t, s.now-asked, s.config.Election, "the followers have not replied")
	}
}

// The shortest election timeouts work, even if a reply takes most of a heartbeat
// interval.
func TestSkippedRepliesWithShortElectionTimeouts(t *testing.T) {
	for _, beats := range []time.Duration{2, 3, 4, 5} {
		config := testConfig
		config.Election = beats * config.Heartbeat
		s := startLeader(t, config)
		for range 100 {
			for _, m := range s.nextHeartbeat() {
				if m.Hint == 0 {
					s.now += config.Heartbeat * 9 / 10
					s.receive(Message{Kind: MsgHeartbeatReply, From: "b", Term: s.term, Round: m.Round, Index: s.LastIndex(), Hint: s.LastIndex()})
				}
			}
			require.Equal(t, Leader, s.role)
		}
	}
}

func TestWindowGrowsWithDistanceButNotWithQueues(t *testing.T) {
	config := testConfig
	config.MaxInflightMessages, config.InflightRoundTrip = 4, 40*time.Millisecond
	for want, roundTrips := range map[int][]time.Duration{4: {1, 200}, 20: {300, 200}} {
		s := startLeader(t, config)
		for _, roundTrip := range roundTrips {
			round := s.nextHeartbeat()[0].Round
			s.now += roundTrip * time.Millisecond
			s.receive(Message{Kind: MsgHeartbeatReply, From: "b", Term: s.term, Round: round, Index: s.LastIndex(), Hint: s.LastIndex()})
		}
		for range 40 {
			_, err := s.Propose(s.now, []Entry{{}})
			require.NoError(t, err)
		}
		require.Equal(t, want, s.peer("b").inflight.n)
	}
}
