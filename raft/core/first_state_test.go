package core

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// firstStateOfA is the snapshot of a group that was restored with the only voter a.
var firstStateOfA = SnapshotInfo{Index: restoredIndex + 20, Term: 3, Membership: Membership{Voters: abc[:1]}}

var offerOfFirstState = Message{Kind: MsgSnapshot, From: "b", Term: 5, Group: 77, Index: firstStateOfA.Index, LogTerm: firstStateOfA.Term}

func (s *testNode) requireNoStart() {
	s.t.Helper()
	s.receive(Message{Kind: MsgTimeoutNow, From: "b", Term: s.term})
	s.receive(Message{Kind: MsgConfirm, From: "b", Term: s.term, Force: true})
	s.passElectionTimeout()
	require.Equal(s.t, Follower, s.Role())
	require.Empty(s.t, s.Leader())
	require.Contains(s.t, s.NoLeaderReason(), "restore or recover this node again")
}

func TestCopyOfTheFirstStateStartsNoGroup(t *testing.T) {
	s := startTestNode(t, testConfig, State{})
	s.receive(offerOfFirstState)
	require.True(t, s.BeginInstall(s.now, firstStateOfA))
	s.SnapshotInstalled(s.now, firstStateOfA)
	s.requireNoStart()

	s = startTestNode(t, testConfig, State{Hard: s.disk.hard, Snapshot: firstStateOfA})
	s.requireNoStart()

	s.receive(Message{Kind: MsgAppend, From: "c", Term: 5, Group: 78, Index: 30, LogTerm: 5}) // the group of the backup
	s.requireNoStart()

	s.receive(offerOfFirstState)
	require.Equal(t, "b", s.Leader())
	require.Empty(t, s.NoLeaderReason())
}

// A log of v0.1.0 registers no disk either.
func TestCopyOfALogWithoutRegistryStartsNoGroup(t *testing.T) {
	data, _ := Membership{Voters: abc[:1]}.AppendBinary(nil)
	s := startTestNode(t, testConfig, State{})
	s.receive(Message{Kind: MsgAppend, From: "b", Term: 5, Entries: []Entry{{Index: 1, Term: 1, Kind: EntryMembership, Data: data}}})
	s.requireNoStart()
}

func TestTermIsSavedBeforeACopyOfTheFirstState(t *testing.T) {
	s := startTestNode(t, testConfig, State{})
	s.holdDisk = true
	s.receive(offerOfFirstState)
	require.False(t, s.BeginInstall(s.now, firstStateOfA))
	s.holdDisk = false
	s.receive(offerOfFirstState)
	require.True(t, s.BeginInstall(s.now, firstStateOfA))
}

// A crash can save the vote of a batch without its entries.
func TestOwnVoteIsNotSavedBesideOnlyACopy(t *testing.T) {
	s := startTestNode(t, testConfig, State{Hard: HardState{Term: 5}, Snapshot: firstStateOfA})
	const lostDisk = 99
	registry, _ := Registry{Group: 77, Disks: []Disk{{"a", lostDisk}}}.AppendBinary(nil)
	entries := []Entry{{Index: firstStateOfA.Index + 1, Term: 4, Kind: EntryDisks, Data: registry}}
	takeOver := Message{Kind: MsgTimeoutNow, From: "b", Term: 5}
	s.holdDisk = true
	s.receive(Message{Kind: MsgAppend, From: "b", Term: 5, Group: 77, Index: firstStateOfA.Index, LogTerm: firstStateOfA.Term, Entries: entries})
	s.receive(takeOver)
	batch, ok := s.NextBatch()
	require.True(t, ok)
	startTestNode(t, testConfig, State{Hard: batch.Hard, Snapshot: firstStateOfA}).requireNoStart()

	s.Saved(s.now)
	s.receive(takeOver)
	require.Equal(t, Candidate, s.Role())
}

// A leader that fails may ask a voter to take over although that has just lost its disk.
func TestEmptyNodeDoesNotTakeOver(t *testing.T) {
	for _, voters := range [][]string{abc[:1], abc} {
		config := testConfig
		config.Voters = voters
		config.NewGroupObstacle = func() string { return "b has data" }
		s := startTestNode(t, config, State{})
		s.receive(offerOfFirstState)
		s.receive(Message{Kind: MsgTimeoutNow, From: "b", Term: s.term})
		require.Equal(t, Follower, s.Role())

		require.True(t, s.BeginInstall(s.now, firstStateOfA))
		startTestNode(t, config, State{Hard: s.disk.hard, Snapshot: firstStateOfA}).requireNoStart()
	}
}

func TestOnlyVoterStartsItsOwnGroup(t *testing.T) {
	for name, hard := range map[string]HardState{
		"restored":                      {},
		"recovered":                     {Term: 3},
		"crashed in its first election": {Term: 4, Vote: "a", VoteDisk: diskOf("a")},
	} {
		t.Run(name, func(t *testing.T) {
			s := startTestNode(t, testConfig, State{Hard: hard, Snapshot: firstStateOfA})
			s.receive(Message{Kind: MsgHeartbeat, From: "c", Term: 9, Group: 78}) // the old group still runs
			s.passElectionTimeout()
			require.Equal(t, Leader, s.Role())
		})
	}
}

func TestNodeWithAnObstacleToItsFirstCampaignStillVotes(t *testing.T) {
	backup := State{Snapshot: SnapshotInfo{Index: restoredIndex + 20, Term: 3, Membership: Membership{Voters: abc}}}
	for name, state := range map[string]State{"empty": {}, "backup": backup} {
		t.Run(name, func(t *testing.T) {
			obstacles := map[bool]string{false: "empty", true: "backup"}
			config := testConfig
			config.Voters = abc
			config.FirstCampaignObstacle = func(hasBackup bool) string { return obstacles[hasBackup] }
			candidate := startTestNode(t, config, state)
			candidate.passElectionTimeout()
			require.Empty(t, candidate.sent)
			require.Equal(t, name, candidate.NoLeaderReason())

			clear(obstacles)
			candidate.passElectionTimeout()
			require.Empty(t, candidate.NoLeaderReason())
			require.Len(t, candidate.sent, 2)
			for _, request := range candidate.sent {
				config.ID = request.To
				config.FirstCampaignObstacle = func(bool) string { return "no permission" }
				require.False(t, startTestNode(t, config, state).reply(request).Reject)
			}
		})
	}
}
