package core

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Section 4.1: "servers always use the latest configuration in their logs, regardless of
// whether it's been committed". If its entry is removed, the one before is in force
// again.
func TestSection4_1_LatestConfigurationInTheLog(t *testing.T) {
	s := newTestNode(t, 3, 1, 2)
	joint := Membership{Voters: []string{"a", "d", "e"}, Outgoing: abc}
	data, _ := joint.AppendBinary(nil)
	s.receive(Message{Kind: MsgAppend, From: "b", Term: 3, Index: 2, LogTerm: 2, Entries: []Entry{{Index: 3, Term: 3, Kind: EntryMembership, Data: data}}})
	require.Equal(t, joint, s.Membership())
	require.Equal(t, uint64(1), s.commitIndex)
	require.True(t, s.MembershipChanging())

	s.receive(Message{Kind: MsgAppend, From: "c", Term: 4, Index: 2, LogTerm: 2, Entries: []Entry{{Index: 3, Term: 4}}})
	require.Equal(t, abc, s.Membership().Voters)
	require.Empty(t, s.Membership().Outgoing)
}

// A node with a membership that it cannot decode must not continue without it.
func TestSection4_1_MalformedMembershipStopsTheNode(t *testing.T) {
	s := newTestNode(t, 3, 1, 2)
	s.Step(s.now, &Message{Kind: MsgAppend, From: "b", Term: 3, Index: 2, LogTerm: 2, Entries: []Entry{{Index: 3, Term: 3, Kind: EntryMembership, Data: []byte{99}}}})
	require.Error(t, s.Failure)
	require.True(t, s.failed)
}

// Section 4.1: a change cannot start before the last one is committed, nor before an
// entry of the leader's own term is committed (the bug of 2015).
func TestSection4_1_OneChangeAtATime(t *testing.T) {
	s := newTestNode(t, 3, 1, 2)
	to := Membership{Voters: []string{"a", "b"}}
	_, err := s.Reconfigure(s.now, to)
	require.ErrorIs(t, err, ErrNotLeader)
	s.become(Leader)
	_, err = s.Reconfigure(s.now, to)
	require.ErrorIs(t, err, ErrNotReady, "no entry of its term is committed")
	s.receive(Message{Kind: MsgAppendReply, From: "b", Term: s.term, Index: s.LastIndex()})
	_, err = s.Reconfigure(s.now, to)
	require.NoError(t, err)
	_, err = s.Reconfigure(s.now, Membership{Voters: abc})
	require.ErrorIs(t, err, ErrBusy)
	require.ErrorIs(t, s.TransferLeadership(s.now, "b"), ErrBusy)
}

func TestSection4_1_InvalidMemberships(t *testing.T) {
	many := make([]string, MaxMembers+1)
	for i := range many {
		many[i] = fmt.Sprintf("n%03d", i)
	}
	for name, m := range map[string]Membership{
		"no voters":         {},
		"only learners":     {Learners: abc},
		"a voter twice":     {Voters: []string{"a", "b", "a"}},
		"a learner twice":   {Voters: []string{"a"}, Learners: []string{"b", "b"}},
		"voter and learner": {Voters: []string{"a", "b"}, Learners: []string{"b"}},
		"an empty name":     {Voters: []string{"a", ""}},
		"too many":          {Voters: many},
		"Outgoing is set":   {Voters: []string{"a"}, Outgoing: []string{"b"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newTestNode(t, 3, 1, 2).become(Leader)
			s.receive(Message{Kind: MsgAppendReply, From: "b", Term: s.term, Index: s.LastIndex()})
			last := s.LastIndex()
			_, err := s.Reconfigure(s.now, m)
			require.ErrorIs(t, err, ErrMembership)
			require.Equal(t, last, s.LastIndex(), "the log has not changed")
		})
	}
	require.NoError(t, Membership{Voters: many[:MaxMembers]}.Validate())
}

// Section 4.2.1: learners receive entries, but their replies do not count.
func TestSection4_2_1_LearnersDoNotCount(t *testing.T) {
	entries := logOf(abc, 1, 2)
	entries[0] = firstEntry(1, Membership{Voters: abc, Learners: []string{"l", "m"}})
	state := State{Hard: HardState{Term: 3, Commit: 1}, Entries: entries}
	s := startTestNode(t, testConfig, state)
	s.passElectionTimeout()
	for _, from := range []string{"l", "m"} {
		s.receive(Message{Kind: MsgPreVoteReply, From: from, Term: 4})
	}
	require.Equal(t, PreCandidate, s.role)
	s.receive(Message{Kind: MsgPreVoteReply, From: "b", Term: 4})
	s.receive(Message{Kind: MsgVoteReply, From: "l", Term: 4})
	require.Equal(t, Candidate, s.role)
	s.receive(Message{Kind: MsgVoteReply, From: "b", Term: 4})
	require.Equal(t, Leader, s.role)
	for _, from := range []string{"l", "m"} {
		s.receive(Message{Kind: MsgAppendReply, From: from, Term: 4, Index: 3})
	}
	require.Equal(t, uint64(1), s.commitIndex)
	require.NoError(t, s.ReadIndex(s.now, 1))
	s.flush()
	for _, from := range []string{"l", "m"} {
		s.receive(Message{Kind: MsgHeartbeatReply, From: from, Term: 4, Index: 3, Hint: 3, Round: s.leaderState.round})
	}
	require.Empty(t, s.Reads)

	// A learner never starts an election, even after MsgTimeoutNow.
	config := testConfig
	config.ID = "l"
	l := startTestNode(t, config, state)
	for range 5 {
		l.passElectionTimeout()
	}
	l.receive(Message{Kind: MsgTimeoutNow, From: "b", Term: 3})
	require.Equal(t, Follower, l.role)
	require.Equal(t, uint64(3), l.term)
}

// Section 4.2.1: a node answers vote requests even if it is not a voter. It may be one in
// a membership that has not reached it yet.
func TestSection4_2_1_LearnersAnswerVotes(t *testing.T) {
	entries := logOf([]string{"b", "c"}, 1, 2)
	entries[0] = firstEntry(1, Membership{Voters: []string{"b", "c"}, Learners: []string{"a"}})
	s := startTestNode(t, testConfig, State{Hard: HardState{Term: 3, Commit: 1}, Entries: entries})
	require.False(t, s.reply(Message{Kind: MsgVote, From: "b", Term: 4, Index: 2, LogTerm: 2, Commit: 1}).Reject)
}

// Section 4.2.2: a leader that is removed leads until the new membership is committed. It
// does not count itself.
func TestSection4_2_2_RemovedLeaderDoesNotCountItself(t *testing.T) {
	s := newScript(t)
	s.doAll(`
		cluster a b c
		elect a
		reconfigure a b c
		deliver a->b
		deliver a->c
		deliver to a
		expect members a b c
		expect commit a 3
		deliver a->b
		deliver b->a
		expect commit a 3
		expect role a leader
		deliver a->c
		deliver c->a
		expect commit a 4
		expect role a follower`)
}

// Section 4.2.2: the leader tells the removed node, which then starts no elections.
func TestSection4_2_2_RemovedFollowerLearnsOfIt(t *testing.T) {
	s := newScript(t)
	s.doAll(`
		cluster a b c
		elect a
		reconfigure a a b
		run 300ms
		expect members c a b
		expect commit c 4
		run 20s
		expect role c follower
		expect term c 2
		expect leader a
		expect term a 2`)
	require.Nil(t, s.core("a").peer("c"), "the leader does not know the node any more")
}

// Section 4.2.3: a node that has heard from a leader within the shortest election timeout
// ignores vote requests and their terms.
func TestSection4_2_3_DisruptiveServers(t *testing.T) {
	s := newTestNode(t, 3, 1, 2)
	s.receive(Message{Kind: MsgHeartbeat, From: "b", Term: 3})
	vote := Message{Kind: MsgVote, From: "c", Term: 9, Index: 2, LogTerm: 2}
	s.now += s.config.Election - time.Nanosecond
	require.Empty(t, s.receive(vote))
	require.Equal(t, uint64(3), s.term)
	require.True(t, s.reply(Message{Kind: MsgPreVote, From: "c", Term: 9, Index: 2, LogTerm: 2}).Reject)
	s.now += time.Nanosecond
	require.False(t, s.reply(Message{Kind: MsgPreVote, From: "c", Term: 9, Index: 2, LogTerm: 2}).Reject)
	require.False(t, s.reply(vote).Reject)
}

// Section 4.3: in a joint membership, elections, commitment and reads need both
// majorities.
func TestSection4_3_JointMajorities(t *testing.T) {
	joint := Membership{Voters: []string{"a", "d", "e"}, Outgoing: abc}
	tests := []struct {
		answers string // the nodes that agree with a
		ok      bool
	}{
		{"b", false}, {"bc", false}, {"d", false}, {"de", false}, {"bd", true}, {"ce", true}, {"bcde", true},
	}
	for _, test := range tests {
		t.Run(test.answers, func(t *testing.T) {
			entries := logOf(abc, 1, 2, 2)
			entries[0] = firstEntry(1, Membership{Voters: abc, Learners: []string{"d", "e"}})
			entries[2].Kind = EntryMembership
			entries[2].Data, _ = joint.AppendBinary(nil)
			s := startTestNode(t, testConfig, State{Hard: HardState{Term: 3, Commit: 2}, Entries: entries})
			each := func(m Message) {
				for _, from := range test.answers {
					m.From = string(from)
					s.receive(m)
				}
			}
			s.passElectionTimeout()
			each(Message{Kind: MsgPreVoteReply, Term: 4})
			require.Equal(t, test.ok, s.role == Candidate)
			if !test.ok {
				return
			}
			each(Message{Kind: MsgVoteReply, Term: 4})
			require.Equal(t, Leader, s.role)
			each(Message{Kind: MsgAppendReply, Term: 4, Index: 4})
			require.Equal(t, uint64(4), s.commitIndex)
			// The leader leaves the joint membership by itself.
			require.False(t, s.Membership().isJoint())
			require.Equal(t, joint.Voters, s.Membership().Voters)
			require.Equal(t, uint64(5), s.LastIndex())
		})
	}
}

// Section 4.3: the leader of a joint membership cannot commit or confirm a read with one
// of the two majorities.
func TestSection4_3_LeaderNeedsBothMajorities(t *testing.T) {
	for _, side := range []string{"b c", "d e"} {
		t.Run(side, func(t *testing.T) {
			s := newScript(t)
			s.doAll(`
				cluster a b c
				joiner d
				joiner e
				elect a
				reconfigure a a d e
				deliver all
				reconfigure a a d e
				cut a ` + side + `
				heartbeat a
				deliver all
				read a 1
				deliver all
				heartbeat a
				deliver all
				expect commit a 4
				expect read 1 waiting
				heal
				heartbeat a
				deliver all
				expect read 1 4
				expect commit a 6
				expect members a a d e`)
		})
	}
}

// Section 4.3: a change that affects only learners needs no joint membership. A voter can
// become a learner.
func TestSection4_3_ChangesOfAllKinds(t *testing.T) {
	tests := []struct{ from, to, first, last string }{
		{"a b c", "a b c | d", "a b c | d", "a b c | d"},
		{"a b c | d", "a b c d", "a b c d & a b c", "a b c d"},
		{"a b c", "a b | c", "a b | c & a b c", "a b | c"},
		{"a b c | d", "a b d | c", "a b d | c & a b c", "a b d | c"},
		{"a b c", "a b c", "a b c", "a b c"},
		{"a b c", "a", "a & a b c", "a"},
		{"a b", "a c d e", "a c d e & a b", "a c d e"},
	}
	for _, test := range tests {
		t.Run(test.from+" to "+test.to, func(t *testing.T) {
			s := newScript(t)
			s.do("cluster " + test.from)
			for _, name := range []string{"c", "d", "e"} {
				if s.nodes[name] == nil {
					s.do("joiner " + name)
				}
			}
			s.do("elect a")
			s.do("reconfigure a " + test.to)
			if s.core("a").leaderState.joiningVoters != nil {
				s.do("expect members a " + test.from)
				s.do("deliver all")
				s.do("reconfigure a " + test.to)
			}
			s.do("expect members a " + test.first)
			s.do("run 500ms")
			s.do("expect members a " + test.last)
			s.do("expect role a leader")
			require.False(t, s.core("a").MembershipChanging())
			s.do("propose a x")
			s.do("run 500ms")
			for _, name := range s.names {
				if s.core("a").Membership().Contains(name) {
					s.do("expect members " + name + " " + test.last)
					require.Equal(t, s.core("a").LastIndex(), s.core(name).commitIndex, "commit of %s", name)
				}
			}
		})
	}
}

// A node that has lost its disk first gets old entries, with old memberships. One of
// them, {a b d}, is also the latest that b has, because b was disconnected. Neither d nor
// b must win an election with it.
func TestSection4_2_LostDiskDoesNotRestoreAnOldMembership(t *testing.T) {
	for _, candidate := range []string{"b", "d"} {
		s := newScript(t)
		s.doAll(`
			set bytes 1
			cluster a b
			joiner d
			joiner c
			elect a
			reconfigure a a b d
			deliver all
			reconfigure a a b d
			run 500ms
			expect members d a b d
			cut b
			reconfigure a a b c
			deliver all
			reconfigure a a b c
			deliver all
			heartbeat a
			deliver all
			expect members a a b c
			propose a kept
			deliver all
			crash d
			wipe d
			restart d
			reconfigure a a c d
			deliver a->d
			deliver d->a`)
		for s.core("d").LastIndex() < s.core("b").LastIndex() {
			s.doAll("deliver a->d 1\n deliver d->a")
		}
		s.doAll(`
			expect members d a b d
			expect members b a b d
			heal
			cut a c
			drop all
			wait 2s
			timeout ` + candidate + `
			deliver all`)
		require.NotEqual(t, Leader, s.core(candidate).role)
		s.doAll(`
			heal
			run 5s`)
		leads := s.leader()
		require.NotEqual(t, "none", leads, "the group works")
		for range 3 {
			s.doAll("reconfigure " + leads + " a c d\nrun 300ms")
		}
		require.Equal(t, s.core(leads).LastIndex(), s.core("d").commitIndex, "d catches up")
	}
}

// A node that joins an existing group starts no election before it has a membership.
func TestSection4_2_JoiningNodeStartsNoElection(t *testing.T) {
	s := startTestNode(t, testConfig, State{})
	s.passElectionTimeout()
	require.Equal(t, Follower, s.role)
	s.receive(Message{Kind: MsgTimeoutNow, From: "b", Term: 3})
	require.Equal(t, Follower, s.role)
	s.receive(Message{Kind: MsgAppend, From: "b", Term: 3, Entries: logOf(abc, 1, 2)})
	s.passElectionTimeout()
	require.Equal(t, PreCandidate, s.role)
}

// Only its Config shows that the node was a member.
func TestFirstVoterKnowsOfItsRemovalFromASnapshot(t *testing.T) {
	info := newTestNode(t, 4, 1).SnapshotInfo(1)
	info.Index, info.Membership = 9, Membership{Voters: []string{"b", "c"}}
	config := testConfig
	config.Voters = abc
	s := startTestNode(t, config, State{Hard: HardState{Term: 4}, Snapshot: info})
	require.False(t, s.Removed())
	s.Tick(s.now + removalTimeout*config.Election)
	require.True(t, s.Removed())
}
