package core

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// A voter that catches up can know that an entry is committed, and still vote for a candidate that
// has another entry of a later term in its place (figure 3.7).
func TestCandidateTakesACommitIndexOnlyIfItsLogMatches(t *testing.T) {
	for name, test := range map[string]struct {
		voterTerms []uint64
		want       uint64
	}{
		"the same entries":            {[]uint64{1, 2}, 2},
		"another entry at that index": {[]uint64{1, 1}, 1},
		"more entries":                {[]uint64{1, 1, 1, 1}, 1},
	} {
		for role, kind := range map[Role]MessageKind{PreCandidate: MsgPreVote, Candidate: MsgVote} {
			t.Run(name+"/"+kind.String(), func(t *testing.T) {
				candidate := newTestNode(t, 3, 1, 2, 2).become(role)
				config := testConfig
				config.ID = "b"
				hard := HardState{Term: 3, Commit: uint64(len(test.voterTerms))}
				voter := startTestNode(t, config, State{Hard: hard, Entries: logOf(abc, test.voterTerms...)})

				vote := voter.reply(Message{Kind: kind, From: "a", Term: 4, Index: 3, LogTerm: 2})
				require.False(t, vote.Reject)
				candidate.receive(vote)
				require.Equal(t, test.want, candidate.CommitIndex())
			})
		}
	}
}

func TestVoteWithoutALogTermCountsButCommitsNothing(t *testing.T) {
	s := newTestNode(t, 3, 1, 2, 2).become(Candidate)
	s.receive(Message{Kind: MsgVoteReply, From: "b", Term: s.term, Commit: 3})
	require.Equal(t, Leader, s.Role())
	require.Equal(t, uint64(1), s.CommitIndex())
}

func TestCandidateLearnsOfARegistrationFromAVote(t *testing.T) {
	const newDisk = 99
	registry, _ := Registry{Group: 1, Disks: []Disk{{"a", diskOf("a")}, {"b", newDisk}, {"c", diskOf("c")}}}.AppendBinary(nil)
	entries := append(logOf(abc, 1), Entry{Index: 2, Term: 1, Kind: EntryDisks, Data: registry})
	s := startTestNode(t, testConfig, State{Hard: HardState{Term: 1, Commit: 1}, Entries: entries}).become(PreCandidate)

	s.receive(Message{Kind: MsgPreVoteReply, From: "b", Disk: newDisk, Term: 2, Commit: 1, LogTerm: 1})
	require.Equal(t, PreCandidate, s.Role())
	s.receive(Message{Kind: MsgPreVoteReply, From: "b", Disk: newDisk, Term: 2, Commit: 2, LogTerm: 1})
	require.Equal(t, Candidate, s.Role())
}
