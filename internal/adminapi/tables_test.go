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
