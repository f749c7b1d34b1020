package table

import "github.com/parley-go/parley/internal/testkit/mutant"

// The numbers are those of the rules in SAFETY.md.
var plantedLeafBugs = []mutant.Bug{
	{Test: "TestTreeAgreesWithAMap", Name: "21 a leaf is never split", File: "leaf.go", Old: "l.bytes <= limit || l.count == 1", New: "true"},
	{Test: "TestTreeAgreesWithAMap", Name: "21 a split loses its later parts", File: "tree_edit.go", Old: "parts = parts[1:]", New: "parts = nil"},
	{Test: "TestTreeAgreesWithAMap", Name: "21 a merge leaves the next leaf", File: "tree_edit.go", Old: "\t\tt = t.replace(next.first, nil, shared)\n", New: ""},
	{Test: "TestTreeAgreesWithAMap", Name: "21 a write goes into the leaf before its own", File: "tree_edit.go", Old: "w.key < next.first", New: "w.key <= next.first"},
	{Test: "TestTreeAgreesWithAMap", Name: "21 two writes of one key share a copy", File: "tree_edit.go", Old: "writes[i-1].key < w.key", New: "writes[i-1].key <= w.key"},
	{Test: "TestTreeAgreesWithAMap", Name: "21 a span misses the leaf in which it begins", File: "tree.go", Old: "s.from = l.first", New: "s.from = max(s.from, l.first)"},
	{Test: "TestTreeAgreesWithAMap", Name: "21 a sum leaves out the last leaf", File: "tree.go", Old: ".and(last.summarize(s))", New: ""},
	{Test: "TestLeavesStayWellFilled", Name: "21 deletions leave a leaf for each row", File: "tree_edit.go", Old: "if hasShrunk &&", New: "if false && hasShrunk &&"},
	{Test: "TestLeavesGrowWithTheDB", Name: "21 a small DB copies large leaves", File: "leaf.go", Old: "s.rows.all().bytes/fewLeaves", New: "leafBytes"},
	{Test: "TestWriteCopiesNoLargeNeighbour", Name: "21 a write copies a large neighbour", File: "tree_edit.go", Old: "return l.count == 1 &&", New: "return false &&"},
	{Test: "TestDescendingKeysBehindALargeRowArePacked", Name: "21 a key between two leaves begins a third", File: "tree_edit.go", Old: "if isBetween &&", New: "if false && isBetween &&"},
	{Test: "TestNeighboursCopyTheirLeafOnce", Name: "21 each write copies its leaf", File: "tree_edit.go", Old: "n = countNeighbours(writes, next, limit)", New: "n = 1"},
	{Test: "TestTransactionCopiesNoLeafUntilItReadsASpan", Name: "21 a span lacks the writes of its transaction", File: "tx.go", Old: "\ttx.unread = append(tx.unread, r.key)\n", New: ""},
	{Test: "TestTransactionCopiesNoLeafUntilItReadsASpan", Name: "21 a transaction gets a row that it has deleted", File: "tx.go", Old: "case w.deleted:", New: "case false:"},
	{Test: "TestLaterWriteOfACommandSeesAnEarlierOne", Name: "21 a write overlooks one that waits", File: "state.go", Old: "w.key <= c.writes[i-1].key", New: "w.key < c.writes[i-1].key"},
	{Test: "TestRestoreKeepsTheLeavesThatHaveNotChanged", Name: "22 a snapshot shares no leaf", File: "snapshot.go", Old: "packer{old: old}", New: "packer{}"},
	{Test: "TestRestoreKeepsTheLeavesThatHaveNotChanged", Name: "22 a snapshot shares a leaf that has changed", File: "snapshot_packer.go", Old: "l.data != string(p.data)", New: "len(l.data) != len(p.data)"},
	{Test: "TestRestoreKeepsTheLeavesThatHaveNotChanged", Name: "22 the leaves of a snapshot end elsewhere", File: "snapshot_packer.go", Old: "string(key) >= p.next.first", New: "false"},
	{Test: "TestRestoreJoinsTheLeavesThatHaveShrunk", Name: "22 a snapshot joins no leaves", File: "snapshot_packer.go", Old: "if p.copied != nil &&", New: "if false &&"},
	{Test: "TestRestoreJoinsNoLeavesAroundAKeptOne", Name: "22 a changed leaf takes the place of a kept one", File: "snapshot_packer.go", Old: "\t\tp.copied = nil\n", New: ""},
	{Test: "TestRestorePacksItsLeaves", Name: "22 a snapshot is one leaf", File: "snapshot_packer.go", Old: " || p.bytes+size > leafBytes", New: ""},
	{Test: "TestDamagedSnapshotIsRefusedAndChangesNothing", Name: "22 the rows of a snapshot are not checked", File: "snapshot.go", Old: "\ts.checkRows(p.leaves)\n", New: ""},
	{Test: "TestNothingKeepsAPartOfALeaf", Name: "23 the key of a row keeps its leaf", File: "format.go", Old: "both[len(text):]", New: "key"},
	{Test: "TestNothingKeepsAPartOfALeaf", Name: "23 the history keeps a leaf", File: "state.go", Old: "strings.Clone(r.key)", New: "strings.TrimSuffix(r.key, \"\")"},
	{Test: "TestNothingKeepsAPartOfALeaf", Name: "23 a reverse scan keeps a leaf", File: "range.go", Old: "strings.Clone(found.key)", New: "strings.TrimSuffix(found.key, \"\")"},
	{Test: "TestNothingKeepsAPartOfALeaf", Name: "23 the name of a member keeps a leaf", File: "index_upkeep.go", Old: "strings.Clone(r.key[len(claimPrefix):])", New: "r.key[len(claimPrefix):]"},
	{Test: "TestNothingKeepsAPartOfALeaf", Name: "23 half of a split leaf keeps all of it", File: "leaf.go", Old: "strings.Clone(second)", New: "second"},
}
