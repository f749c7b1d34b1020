package core

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRestoredNodeFollowsOnlyALogThatContinuesItsBackup(t *testing.T) {
	const base, group = restoredIndex + 20, 77
	registry, _ := Registry{Group: group, Disks: []Disk{{"b", diskOf("b")}}}.AppendBinary(nil)
	after := func(kind EntryKind) []Entry { return []Entry{{Index: base + 1, Term: 5, Kind: kind, Data: registry}} }
	for name, test := range map[string]struct {
		message Message
		follows bool
	}{
		"the first registry":        {Message{Kind: MsgAppend, Index: base, LogTerm: 3, Entries: after(EntryDisks)}, true},
		"a later entry":             {Message{Kind: MsgAppend, Index: base + 9, LogTerm: 5}, true},
		"a later snapshot":          {Message{Kind: MsgSnapshot, Index: base + 9, LogTerm: 5}, true},
		"the group of the backup":   {Message{Kind: MsgAppend, Index: 30, LogTerm: 5}, false},
		"an earlier snapshot":       {Message{Kind: MsgSnapshot, Index: base - 1, LogTerm: 3}, false},
		"another term at the index": {Message{Kind: MsgAppend, Index: base, LogTerm: 2}, false},
		"a command after the index": {Message{Kind: MsgAppend, Index: base, LogTerm: 3, Entries: after(EntryCommand)}, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := startTestNode(t, testConfig, State{Snapshot: SnapshotInfo{Index: base, Term: 3, Membership: Membership{Voters: abc}}})
			heartbeat := Message{Kind: MsgHeartbeat, From: "b", Term: 5, Group: group}
			s.receive(heartbeat)
			m := test.message
			m.From, m.Term, m.Group = "b", 5, group
			s.receive(m)
			reply := s.reply(heartbeat)
			if test.follows {
				require.Equal(t, "b", s.Leader())
				return
			}
			require.Equal(t, MsgOtherGroup, reply.Kind)
			require.Empty(t, s.Leader())
			require.Equal(t, uint64(base), s.LastIndex())
			require.Contains(t, s.NoLeaderReason(), "without the backup")
		})
	}
}

func TestRestoredNodeThatWaitsIsNotTakenForAnotherGroup(t *testing.T) {
	backup := State{Snapshot: SnapshotInfo{Index: restoredIndex + 20, Term: 3, Membership: Membership{Voters: abc}}}
	candidate := startTestNode(t, testConfig, backup)
	candidate.passElectionTimeout()
	requests := candidate.sent
	require.Len(t, requests, 2)
	for _, request := range requests {
		config := testConfig
		config.ID = request.To
		config.RestoreObstacle = func() string { return "still looking" }
		reply := startTestNode(t, config, backup).reply(request)
		require.True(t, reply.Reject)
		candidate.receive(reply)
	}
	candidate.passElectionTimeout()
	require.Empty(t, candidate.NoLeaderReason())
}
