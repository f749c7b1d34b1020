package servertest_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/server/servertest"
)

// A bug is a mistake that users of Raft libraries make. A comment names a public report of its kind
// on GitHub.
type bug string

const (
	storesClock      bug = "Apply stores the time"        // hashicorp/nomad#13725
	comparesClock    bug = "Apply compares with the time" // hashicorp/nomad#13725
	mapOrder         bug = "Apply ranges over a map"      // formancehq/ledger#1565
	randomID         bug = "Apply draws an ID"            // hashicorp/consul#13525
	localSetting     bug = "Apply uses a setting of its node"
	refusalIsError   bug = "Apply returns a refusal as an error"
	refusalEndsBatch bug = "Apply returns after a refusal"
	keepsData        bug = "Apply keeps the data of a command"
	reusesResult     bug = "Apply reuses the memory of a result"

	noCopy            bug = "Snapshot copies nothing"
	shallowCopy       bug = "Snapshot shares one table"
	lacksTable        bug = "Snapshot lacks a table" // openstack-experimental/keystone#1331
	lacksCounter      bug = "Snapshot lacks a counter"
	restoreMerges     bug = "Restore keeps old data" // weaviate/weaviate#11993
	restoreSkipsTable bug = "Restore skips a table"  // hashicorp/nomad#24412
	restoreLeavesNil  bug = "Restore leaves a nil map"
	staleIndex        bug = "Restore does not rebuild an index"

	changesOutsideApply bug = "a handler changes the state" // hashicorp/nomad#16256
	checksBeforePropose bug = "a handler checks before Propose"
	localKeys           bug = "each node has its own idempotency keys" // AnchorNet-Org/AnchorNet-Backend#221
	staleCache          bug = "a cache of reads is stale"
	leaderReadsLocally  bug = "the leader reads without Barrier"
	errorMeansNo        bug = "every error means not done"
	uncertainMeansYes   bug = "an uncertain answer means done"
	retriesUncertain    bug = "a handler retries an uncertain command"
	retriesTimeout      bug = "a handler retries after a timeout"
	ignoresToken        bug = "a job ignores its fencing token"
)

func TestBugsAreFound(t *testing.T) {
	const (
		determinism = "a clock, random numbers, the order of a map"
		twice       = `2 commands contain the key`
	)
	for _, test := range []struct {
		bug   bug
		cause string // a regular expression
		quick bool
	}{
		{storesClock, determinism, false},
		{comparesClock, determinism, false},
		{mapOrder, determinism, false},
		{randomID, determinism, false},
		{localSetting, "a setting of its node", false},
		{refusalIsError, "a refusal belongs in the Result", false},
		{refusalEndsBatch, "every command of a batch", false},
		{keepsData, "Does Apply keep Data", false},
		{reusesResult, "reuse the memory", false},
		{noCopy, "Does Snapshot copy", true},
		{shallowCopy, "Does Snapshot copy", false},
		{lacksTable, "Does the snapshot lack", false},
		{lacksCounter, "Does the snapshot lack", false},
		{restoreMerges, "keep old data", false},
		{restoreSkipsTable, "Does Restore (skip|drop)", false},
		{restoreLeavesNil, "nil map", false},
		{staleIndex, "does Restore rebuild", false},
		{changesOutsideApply, "outside Apply", false},
		{checksBeforePropose, `Check fails(?s:.*)"sell"(?s:.*)before Propose`, false},
		{localKeys, `Check fails(?s:.*)repeats`, false},
		{staleCache, "a cache", false},
		{leaderReadsLocally, `is cut off until another node leads\n.*a read on n\d does not find(?s:.*)call Barrier`, true},
		{errorMeansNo, `whose write has returned raft.ErrDropped(?s:.*)ErrUncertain`, false},
		{uncertainMeansYes, "No command contains the key", false},
		{retriesUncertain, twice + "|from a retry", false},
		{retriesTimeout, twice, false},
		{ignoresToken, `Check fails(?s:.*)"report".*ErrUncertain`, false},
	} {
		t.Run(string(test.bug), func(t *testing.T) {
			if !test.quick && !*plantBugs {
				t.Skip("needs the flag -mutants")
			}
			for seed := uint64(1); seed <= 15; seed++ {
				if failure := servertest.Failure(t, seed, variant{bug: test.bug}.start); failure != "" {
					t.Log(failure)
					require.Regexp(t, test.cause, failure)
					return
				}
			}
			t.Fatal("15 seeds pass")
		})
	}
}
