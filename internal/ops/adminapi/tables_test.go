package adminapi

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestSummaryOfARaftGroupSaysWhatItSurvives(t *testing.T) {
	for tolerance, want := range map[int]string{1: "Survives 1 more failure.", 0: "Survives no further failure.", -1: "No majority is healthy."} {
		require.Contains(t, Raft{Leader: "a", FailureTolerance: &tolerance}.table().Summary, want)
	}
}

func TestTableOfLeasesCountsMoreRowsOnlyAfterSome(t *testing.T) {
	some := Leases{Held: []Lease{{Name: "job"}}, More: 1025}.table()
	require.Equal(t, "1,026 held.", some.Summary)
	require.Equal(t, 1025, some.More)

	none := Leases{More: 1026}.table()
	require.Equal(t, "1,026 held. They are too many for the status: see parley lease list.", none.Summary)
	require.Zero(t, none.More)
}

func TestStateOfAFailedMemberNamesTheCause(t *testing.T) {
	const failure = "raft: saving: no space left on device"
	rows := Raft{Members: []RaftMember{{State: failure}, {State: "it does not answer: timeout"}}}.table().Rows
	require.Equal(t, failure, rows[0].Cells[2].Text)
	require.Equal(t, "it does not answer", rows[1].Cells[2].Text)
}

func TestSummaryOfAClusterCountsTheFailedMembers(t *testing.T) {
	for _, c := range []struct {
		name   string
		size   int
		states []string
		want   string
	}{
		{"no failure", 3, []string{Suspected, Alive, Alive}, "This node sees 3 of 3 members."},
		{"missing members without a row", 3, []string{Alive}, "This node sees 1 of 3 members."},
		{"failure that counts for the quorum", 3, []string{Failed, Alive, Alive}, "This node sees 2 of 3 members. 1 has failed."},
		{"failure that no longer counts for the quorum", 2, []string{Failed, Alive, Alive}, "This node sees 2 of 3 members. 1 has failed."},
		{"two failures", 2, []string{Failed, Failed, Alive}, "This node sees 1 of 3 members. 2 have failed."},
		{"failure and missing members without a row", 5, []string{Failed, Alive}, "This node sees 1 of 5 members. 1 has failed."},
	} {
		t.Run(c.name, func(t *testing.T) {
			g := Gossip{Size: c.size}
			for _, state := range c.states {
				g.Members = append(g.Members, GossipMember{State: state})
			}
			require.Equal(t, c.want, g.table(time.Time{}).Summary)
		})
	}
}

func TestSummaryOfAQueueLeavesOutTopicsThatCannotBeOpened(t *testing.T) {
	intact, damaged := Topic{Name: "mail", First: 1, Next: 4, Bytes: 90}, Topic{Name: "orders", Error: "a file is missing"}
	for name, test := range map[string]struct {
		topics []Topic
		want   string
	}{
		"no topics": {nil, "0 topics with 0 messages, 0 B."},
		"intact":    {[]Topic{intact}, "1 topic with 3 messages, 90 B."},
		"damaged":   {[]Topic{damaged}, "1 topic cannot be opened."},
		"both":      {[]Topic{intact, damaged, damaged}, "1 topic with 3 messages, 90 B. 2 more topics cannot be opened."},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, test.want, Queue{Topics: test.topics}.table(time.Time{}).Summary)
		})
	}
}
