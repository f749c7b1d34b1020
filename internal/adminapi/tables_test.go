package adminapi

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSummaryOfARaftGroupSaysWhatItSurvives(t *testing.T) {
	for tolerance, want := range map[int]string{1: "Survives 1 more failure.", 0: "Survives no further failure.", -1: "No majority is healthy."} {
		require.Contains(t, Raft{Leader: "a", FailureTolerance: &tolerance}.table().Summary, want)
	}
}

func TestStateOfAFailedMemberNamesTheCause(t *testing.T) {
	const failure = "raft: saving: no space left on device"
	rows := Raft{Members: []RaftMember{{State: failure}, {State: "it does not answer: timeout"}}}.table().Rows
	require.Equal(t, failure, rows[0].Cells[2].Text)
	require.Equal(t, "it does not answer", rows[1].Cells[2].Text)
}
