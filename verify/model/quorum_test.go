package model

import (
	"flag"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var quorumSettings = flag.String("quorum", "", "run one search with these settings of quorum/settings.pml")

var quorumProtocol = protocol{
	folder: "quorum", main: "members.pml", steps: quorumStepsIn,
	goal: "the last change ends with a write that the invariants cover",
}

// readsFindTheWrite is an invariant in quorum/members.pml.
const readsFindTheWrite verdict = "readsFindTheWrite"

// docs/internals/quorum-model.md lists these searches. By default, d replaces c among a, b and c, and W is 2.
var quorumSearches = []search{
	// The code as it is.
	{"replace a node", holds, "W=2"},
	{"replace a node, W of 1", holds, "W=1"},
	{"lose a new owner", holds, "OWNERS_2=A+D+E LOST=B"},
	{"lose a new owner, W of 1", holds, "W=1 OWNERS_2=A+D LOST=B"},
	{"lose one of four", holds, "OWNERS_0=A+B+C+D OWNERS_1=A+B+C LOST=D"},

	// Each rule is switched off.
	{"a change needs only a majority", readsFindTheWrite, "W=1 CHANGE_NEEDS_OVERLAP=0"},
	{"a lost node shrinks the quorum", readsFindTheWrite, "OWNERS_0=A+B+C+D OWNERS_1=A+B+C LOST=D OVERLAP_COUNTS_LOST=0"},
	{"the switch skips a lost new owner", readsFindTheWrite, "W=1 OWNERS_2=A+D LOST=B SWITCH_NEEDS_LOST=0"},
	{"no fence", readsFindTheWrite, "W=1 FENCE=0"},

	// The code as it is loses this write: docs/known-faults.md#siblings-with-a-w-of-1
	{"known fault: a node is lost after it has copied its keys", readsFindTheWrite, "W=1 OWNERS_2=A+D LOST=B EXCEPT_KNOWN_FAULT=0"},
}

func TestQuorumSearches(t *testing.T) {
	if !*quick {
		t.Skip("needs -quick")
	}
	quorumProtocol.checkSearches(t, quorumSearches, searchOptions{})
}

// TestQuorumSettings runs a search of your own. It fails with the counterexample if there is one.
func TestQuorumSettings(t *testing.T) {
	if *quorumSettings == "" {
		t.Skip("needs -quorum")
	}
	quorumProtocol.checkOwnSearch(t, *quorumSettings)
}

func TestQuorumSearchWithoutAWriteFails(t *testing.T) {
	if !*quick {
		t.Skip("needs -quick")
	}
	needSpin(t)
	_, err := quorumProtocol.runSearch(t, "W=4", searchOptions{}) // more than the owners
	require.ErrorIs(t, err, errGoalNotReached)
}

var quorumStepLine = regexp.MustCompile(`(?m)^([a-e]|the|epoch) .*`)

// quorumStepsIn returns what the model has printed in Spin's output, without repeated lines.
func quorumStepsIn(output string) string {
	return strings.Join(slices.Compact(quorumStepLine.FindAllString(output, -1)), "\n")
}
