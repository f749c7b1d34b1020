package core

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBothSidesRecordAnotherGroupWithCommittedEntries(t *testing.T) {
	founded := func(group uint64) State {
		registry := Registry{Group: group, Disks: []Disk{{"a", diskOf("a")}}}
		return State{Snapshot: SnapshotInfo{Index: 9, Term: 2, Membership: abcMembership(), Registry: registry}}
	}
	backup := State{Snapshot: SnapshotInfo{Index: restoredIndex, Term: 2, Membership: abcMembership()}}
	for name, test := range map[string]struct {
		sender, receiver State
		want             []string
	}{
		"both have committed entries":      {founded(7), founded(8), []string{"x"}},
		"the first entry is not committed": {State{Hard: HardState{Term: 3}, Entries: logOf(abc, 3)}, founded(8), nil},
		"the receiver has only a backup":   {founded(7), backup, nil},
	} {
		t.Run(name, func(t *testing.T) {
			sender := startTestNode(t, testConfig, test.sender)
			receiver := startTestNode(t, testConfig, test.receiver)
			messages := []Message{{Kind: MsgAppend, Term: 5, Index: 9, LogTerm: 2, Group: sender.group}}
			for turn := 0; len(messages) > 0; turn++ {
				require.Less(t, turn, 3, "the refusals must end")
				m := messages[0]
				m.From = "x" // not a member
				messages = []*testNode{receiver, sender}[turn%2].receive(m)
			}
			for _, s := range []*testNode{sender, receiver} {
				require.Equal(t, test.want, s.NodesOfOtherGroups(s.now+testConfig.Election))
				require.Empty(t, s.NodesOfOtherGroups(s.now+otherGroupTimeout*testConfig.Election))
			}
		})
	}
}

func TestLeaderGroupIsZeroUnderALeaderThatDoesNotCheckIt(t *testing.T) {
	s := startTestNode(t, testConfig, State{})
	s.receive(Message{Kind: MsgHeartbeat, From: "b", Term: 4, Group: 7, Force: true})
	require.EqualValues(t, 7, s.LeaderGroup())
	s.receive(Message{Kind: MsgHeartbeat, From: "c", Term: 5, Group: 7})
	require.Zero(t, s.LeaderGroup())
}
