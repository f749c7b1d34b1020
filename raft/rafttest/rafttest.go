package rafttest

import (
	"io"
	"testing"

	"github.com/parley-go/parley/raft"
)

// A Case is one test of the suite.
type Case struct {
	// Name describes what is tested.
	Name string

	run func(*check)
}

// Run runs the case with a Storage in a temporary directory. The package documentation
// describes open.
func (c Case) Run(t testing.TB, open func(dir string) (raft.Storage, error)) {
	t.Helper()
	ck := &check{TB: t, start: open, dir: t.TempDir()}
	ck.open()
	defer ck.close()
	c.run(ck)
}

// Cases returns all cases.
func Cases() []Case {
	return []Case{
		{"NothingSavedIsTheZeroState", nothingSaved},
		{"IdentityIsKept", identityKept},
		{"HardStateIsKept", hardStateKept},
		{"EntriesAreKept", entriesKept},
		{"LargeBatchIsKept", largeBatch},
		{"ManyBatchesAreKept", manyBatches},
		{"SaveDoesNotChangeItsBatch", batchUnchanged},
		{"HardStateComesWithEntries", hardStateWithEntries},
		{"EntriesReplaceWhatTheyConflictWith", conflict},
		{"EntriesReplaceTheWholeLog", conflictReplacesWholeLog},
		{"RestartDropsTheLog", resetDropsLog},
		{"RestartWithEntries", resetWithEntries},
		{"LazyBatchesKeepTheirOrder", lazyBatchesKeepOrder},
		{"CompactKeepsWhatFollows", compactKeepsLaterEntries},
		{"CompactKeepsTheHardState", compactKeepsHardState},
		{"CompactOfEverythingGoesOn", compactAll},
		{"CompactMayBeRepeated", compactRepeated},

		{"NoSnapshotAtFirst", noSnapshot},
		{"SnapshotIsKept", snapshotKept},
		{"SnapshotOfAnySize", snapshotSizes},
		{"SnapshotReadsAnywhere", snapshotReadsAnywhere},
		{"SnapshotReadConcurrently", snapshotConcurrentReads},
		{"SnapshotInfoIsTheStoragesOwn", snapshotInfoCopied},
		{"SnapshotIsThereAfterCommit", snapshotUncommitted},
		{"SnapshotAborted", snapshotAborted},
		{"AbortAfterCommitDoesNothing", abortAfterCommit},
		{"OlderSnapshotDoesNotReplaceNewer", olderSnapshot},
		{"ReaderStaysValid", readerStaysValid},
		{"SnapshotsBesideSaves", snapshotsBesideSaves},

		{"RandomOperations", randomOperations},
		{"IndexesOfARestoredGroup", restoredIndexes},
	}
}

// Run runs all cases as subtests.
func Run(t *testing.T, open func(dir string) (raft.Storage, error)) {
	t.Helper()
	for _, c := range Cases() {
		t.Run(c.Name, func(t *testing.T) { c.Run(t, open) })
	}
}

// close closes the storage, if it has a Close method.
func (c *check) close() {
	c.Helper()
	if closer, ok := c.storage.(io.Closer); ok {
		if err := closer.Close(); err != nil {
			c.Errorf("Close: %v", err)
		}
	}
	c.storage = nil
}
