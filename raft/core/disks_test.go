package core

import (
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft/internal/decode"
)

// The first leader of a group needs the votes of 3 of 3, or 4 of 5 voters.
func TestFirstLeaderNeedsMoreThanAMajority(t *testing.T) {
	for _, test := range []struct {
		voters, down string
		waits        bool
	}{
		{"a b c", "c", true}, {"a b c d", "d", false}, {"a b c d", "c d", true}, {"a b c d e", "e", false}, {"a b c d e", "d e", true},
	} {
		t.Run(test.voters+" without "+test.down, func(t *testing.T) {
			s := newScript(t)
			s.do("new " + test.voters)
			missing, _ := voters([]string{})
			for i := 0; i < len(test.down); i += 2 {
				missing = append(missing, test.down[i:i+1])
				s.do("crash " + test.down[i:i+1])
			}
			s.do("run 10s")
			require.Equal(t, test.waits, s.leader() == "none")
			if !test.waits {
				return
			}
			require.Equal(t, missing, s.core("a").MissingVoters())
			s.doAll("restart " + missing[0] + "\nrun 10s")
			require.NotEqual(t, "none", s.leader())
			require.Empty(t, s.core("a").MissingVoters())
		})
	}
}

// After their first leader, any two of three voters continue, also if the third one loses
// its disk.
func TestLostDiskCountsAgain(t *testing.T) {
	s := newScript(t)
	s.doAll(`
		new a b c
		run 5s
		cut c
		run 2s`)
	s.doAll("propose " + s.leader() + " x\nrun 1s")
	s.doAll(`
		crash c
		wipe c
		heal
		run 2s`)
	first := s.leader()
	require.NotContains(t, []string{"none", "c"}, first)
	s.doAll("crash " + first + "\nrun 5s")
	require.NotEqual(t, "none", s.leader(), "c counts with its new disk")
	require.NotEqual(t, first, s.leader())
}

// A node votes for a disk. If the candidate loses its disk, it does not get the vote a
// second time in the same term.
func TestVoteIsForADisk(t *testing.T) {
	s := newTestNode(t, 3, 1, 2)
	vote := Message{Kind: MsgVote, From: "b", Disk: 1, Term: 4, Index: 2, LogTerm: 2}
	require.False(t, s.reply(vote).Reject)
	vote.Disk = 2
	require.True(t, s.reply(vote).Reject)
	vote.Disk = 1
	require.False(t, s.reply(vote).Reject)
}

// Votes and vote requests are for one disk. Another disk of the same node ignores them.
func TestVotesForAnotherDiskAreIgnored(t *testing.T) {
	s := newTestNode(t, 3, 1, 2)
	require.Empty(t, s.receive(Message{Kind: MsgVote, From: "b", ToDisk: 7, Term: 4, Index: 2, LogTerm: 2}))
	require.Equal(t, uint64(3), s.term)

	s.become(PreCandidate)
	said := s.receive(Message{Kind: MsgPreVoteReply, From: "b", Disk: 8, Term: 4})
	require.Equal(t, PreCandidate, s.role, "the disk is not registered")
	require.Empty(t, said)
	said = s.receive(Message{Kind: MsgPreVoteReply, From: "c", Term: 4})
	require.Equal(t, Candidate, s.role)
	require.Equal(t, []uint64{8, diskOf("c")}, []uint64{said[0].ToDisk, said[1].ToDisk})
	s.receive(Message{Kind: MsgVoteReply, From: "c", Term: 4, ToDisk: 7})
	require.Equal(t, Candidate, s.role, "the vote was for an earlier disk of this node")
	s.receive(Message{Kind: MsgVoteReply, From: "c", Term: 4, ToDisk: diskOf("a")})
	require.Equal(t, Leader, s.role)
}

// A leader registers a new disk, but does not count it before this is committed.
func TestRegistrationCountsWhenCommitted(t *testing.T) {
	s := startLeader(t, testConfig)
	s.nextHeartbeat()
	last := s.LastIndex()
	s.receive(Message{Kind: MsgAppendReply, From: "c", Disk: 7, Term: s.term, Round: s.leaderState.round, Reject: true, Index: last})
	require.Equal(t, last+1, s.LastIndex())
	require.Equal(t, uint64(7), s.latestRegistry().disk("c"))
	s.receive(Message{Kind: MsgAppendReply, From: "c", Disk: 7, Term: s.term, Round: s.leaderState.round, Index: last + 1})
	require.Equal(t, last, s.commitIndex)
	s.receive(Message{Kind: MsgAppendReply, From: "c", Term: s.term, Index: last + 1})
	require.Equal(t, last, s.commitIndex, "a late reply of the old disk")
	s.receive(Message{Kind: MsgAppendReply, From: "b", Term: s.term, Index: last + 1})
	require.Equal(t, last+1, s.commitIndex)
	_, err := s.Propose(s.now, []Entry{{}})
	require.NoError(t, err)
	s.flush()
	s.receive(Message{Kind: MsgAppendReply, From: "c", Disk: 7, Term: s.term, Index: last + 2})
	require.Equal(t, last+2, s.commitIndex)
}

// A removed node stays in the registry until the next one. If it became the only voter while that
// one is uncommitted, no majority could ever register it again.
func TestChangeWaitsForAVoterThatAnUncommittedRegistryOmits(t *testing.T) {
	s := startLeader(t, testConfig)
	acknowledge := func(from string) {
		s.flush()
		s.receive(Message{Kind: MsgAppendReply, From: from, Term: s.term, Index: s.LastIndex(), Round: s.leaderState.round})
	}
	_, err := s.Reconfigure(s.now, Membership{Voters: []string{"a", "b"}, Learners: []string{"l"}})
	require.NoError(t, err)
	acknowledge("b")
	acknowledge("b")
	require.False(t, s.MembershipChanging())
	acknowledge("l")
	require.Zero(t, s.latestRegistry().disk("c"))

	onlyC := Membership{Voters: []string{"c"}}
	for range 2 {
		_, err = s.Reconfigure(s.now, onlyC)
		require.ErrorIs(t, err, ErrNotReady)
		acknowledge("c")
	}

	acknowledge("b") // commits the registry without c
	acknowledge("c") // registers c again
	acknowledge("b")
	_, err = s.Reconfigure(s.now, onlyC)
	require.NoError(t, err)
}

// A node that belongs to another group takes nothing from a leader, and the leader says
// so.
func TestOtherGroupIsRefused(t *testing.T) {
	s := newTestNode(t, 3, 1, 2)
	for _, kind := range []MessageKind{MsgAppend, MsgHeartbeat, MsgSnapshot, MsgTimeoutNow} {
		reply := s.reply(Message{Kind: kind, From: "b", Group: 2, Term: 9, Index: 2, LogTerm: 2})
		require.Equal(t, MsgOtherGroup, reply.Kind)
	}
	require.Empty(t, s.receive(Message{Kind: MsgVote, From: "b", Group: 2, Term: 9, Index: 9, LogTerm: 9}))
	require.Equal(t, uint64(3), s.term)

	s = startLeader(t, testConfig)
	to := Membership{Voters: []string{"a", "b", "c", "d"}}
	_, err := s.Reconfigure(s.now, to)
	require.ErrorIs(t, err, ErrNotReady)
	s.receive(Message{Kind: MsgOtherGroup, From: "d"})
	_, err = s.Reconfigure(s.now, to)
	require.ErrorIs(t, err, ErrMembership)
	require.ErrorContains(t, err, `"d" belongs to another group`)
	require.Equal(t, OtherGroup, s.Peers()[2].State)
}

// Until the first entry is committed, a new leader can replace it, also if its term is the
// same.
func TestFirstEntryIsReplaced(t *testing.T) {
	s := startTestNode(t, testConfig, State{Hard: HardState{Term: 3}, Entries: logOf(abc, 3, 3)})
	reply := s.reply(Message{Kind: MsgAppend, From: "b", Group: 2, Term: 3, Index: 2, LogTerm: 3})
	require.True(t, reply.Reject)
	require.Zero(t, s.LastIndex())
	require.Zero(t, s.group)
}

// A new group can begin with a snapshot of another one. Its first leader registers the
// disks, and needs as many votes as with an empty log.
func TestNewGroupWithASnapshot(t *testing.T) {
	s := startTestNode(t, testConfig, State{Snapshot: SnapshotInfo{Index: 9, Term: 2, Membership: abcMembership()}})
	s.passElectionTimeout()
	s.receive(Message{Kind: MsgPreVoteReply, From: "b", Term: 3, Commit: 9})
	require.Equal(t, PreCandidate, s.role)
	s.receive(Message{Kind: MsgPreVoteReply, From: "c", Term: 3, Commit: 9})
	s.receive(Message{Kind: MsgVoteReply, From: "b", Term: 3, Commit: 9})
	require.Equal(t, Candidate, s.role)
	s.receive(Message{Kind: MsgVoteReply, From: "c", Term: 3, Commit: 9})
	require.Equal(t, Leader, s.role)
	require.Equal(t, diskOf("c"), s.registeredDisk("c"))
	s.receive(Message{Kind: MsgAppendReply, From: "b", Term: 3, Index: 10})
	require.Equal(t, uint64(10), s.commitIndex)
	require.False(t, s.MembershipChanging())
}

// If the first snapshot has the id of the new group, the node refuses the old group even
// before the first election.
func TestNewGroupWithAnID(t *testing.T) {
	s := startTestNode(t, testConfig, State{Snapshot: SnapshotInfo{Index: 9, Term: 2, Membership: abcMembership(), Registry: Registry{Group: 7}}})
	require.Equal(t, MsgOtherGroup, s.reply(Message{Kind: MsgAppend, From: "b", Group: 1, Term: 99}).Kind)
	s.passElectionTimeout()
	for _, kind := range []MessageKind{MsgPreVoteReply, MsgVoteReply} {
		for _, from := range []string{"b", "c"} {
			require.NotEqual(t, Leader, s.role)
			s.receive(Message{Kind: kind, From: from, Term: 3})
		}
	}
	require.Equal(t, Leader, s.role)
	require.True(t, s.Registered())
	require.Equal(t, uint64(7), s.group)
}

func TestRegistryEncodingIsFrozen(t *testing.T) {
	r := Registry{Group: 0x0102, Disks: []Disk{{"a", 3}, {"b", 4}}}
	encoded, err := r.AppendBinary(nil)
	require.NoError(t, err)
	require.Equal(t, "01"+"0201000000000000"+"02"+"0161"+"0300000000000000"+"0162"+"0400000000000000", hex.EncodeToString(encoded))
	info := SnapshotInfo{Index: 5, Term: 4, Membership: abcMembership(), Registry: r}
	data, err := info.AppendBinary(nil)
	require.NoError(t, err)
	require.Equal(t, "01"+"05"+"04"+hex.EncodeToString(encoded)+"01"+"03"+"0161"+"0162"+"0163"+"0000", hex.EncodeToString(data))
	var same SnapshotInfo
	require.NoError(t, same.UnmarshalBinary(data))
	require.Equal(t, info, same)
	for n := range data {
		require.Error(t, same.UnmarshalBinary(data[:n]))
	}
	require.Equal(t, info, same, "an error changes nothing")
}

func FuzzRegistry(f *testing.F) {
	seed, _ := Registry{Group: 1, Disks: []Disk{{"a", 3}, {"b", 4}}}.AppendBinary(nil)
	f.Add(seed)
	f.Fuzz(func(t *testing.T, data []byte) {
		var r Registry
		if r.read(&decode.Reader{Rest: data}) != nil {
			return
		}
		var same Registry
		again, _ := r.AppendBinary(nil)
		require.NoError(t, same.read(&decode.Reader{Rest: again}))
		require.Equal(t, r, same)
	})
}

func TestSnapshotOfAnotherGroupIsNotInstalled(t *testing.T) {
	s := newTestNode(t, 5, 1, 2)
	require.False(t, s.BeginInstall(s.now, SnapshotInfo{Index: 9, Term: 5, Registry: Registry{Group: s.group + 1}}))
	require.True(t, s.BeginInstall(s.now, SnapshotInfo{Index: 9, Term: 5, Registry: Registry{Group: s.group}}))
}
