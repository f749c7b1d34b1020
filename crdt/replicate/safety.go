package replicate

// Why a Store loses no update. Change this argument before you change the protocol.
//
// The model is delta-state replication (Almeida, Shoker and Baquero, 2018). There, a replica has one
// object, a lasting name and a durable state, and sends each neighbor the deltas that it has not
// acknowledged. Below, "the power cuts" means TestSimulationKeepsAcknowledgedChangesThroughPowerCuts.
//
// # Conditions
//
//   - The nodes use the same type, and trust each other. A Storage keeps what it has saved.
//   - newValue returns an empty state with the replica name that it gets.
//   - A node that starts from a backup sets Config.Restored.
//   - The random IDs of writers (46 bits), the IDs of values that are merged (42 bits) and the hashes
//     of a comparison (63 bits) do not collide.
//   - The program calls neither Prune nor Compact, and calls Combine only as its comment allows.
//
// # Invariants
//
//  1. A writer and a number name one delta.
//  2. A replica name and a counter (a dot) name one change in all states that are ever merged.
//  3. A node has the effect of all deltas up to its cursors, unless some node could not decode a
//     delta or a stored value. The cursors of that node include what it lacks, and others take them over.
//  4. A node with a Storage puts no delta, value or cursor into a push or reply before it has saved it.
//  5. A value only grows, as a pair of a generation and a state that is ordered by the generation
//     first. A crash takes it back to what was saved.
//
// The merge of such pairs is a join. So by 2 and 5, nodes that have the same deltas have equal values.
// By 1 and 3, the cursors show which deltas a node lacks. Invariant 4 keeps 1 and 2 through a crash.
//
// # Departures from the paper
//
// A node has many values, and a program may merge them. Each value counts from 1, so newState adds an
// ID from its name and generation to the replica name of the state that newValue has returned, before
// any change. Only the call that has the turn of a name makes changes under that ID, on a state with all
// earlier ones. Stored changes of nodes before v0.8.0 have no ID, so for them
// invariant 2 holds only within one generation of one value.
// Tests: TestMergingTwoValuesLosesNothing, TestMergingACopyFromBeforeADeletionLosesNothing.
//
// A change is visible before it is durable. emptyOutbox saves before it sends, and serve flushes after
// it has built its reply. A peer asks for a single large delta only after its announcement, which
// follows the save. So no peer has a number or dot that the disk lacks, and a restarted node can resume
// its name. A merge of a copy from View into another value of the Store is saved after what it has
// merged. The condition is that the program lets no unsaved copy leave the Store, and uses none from an
// Update before that call has returned nil.
// Tests: TestNothingLeavesANodeBeforeItIsSaved, the power cuts.
//
// A disk may be empty or old. The node then draws a new writer ID, and so a new replica name. Without
// Config.Restored, chooseWriter resumes an ID only if every listed peer has shown its cursors and none
// is ahead. That is only a precaution: it misses deltas on unlisted nodes, and those after a gap.
// Tests: TestOldDiskGetsANewReplicaName, TestOldDiskWithoutRestoredLosesNoUpdate.
//
// Deltas are applied after a gap, so a Store is not causally consistent. The states of package crdt
// record gaps in their contexts. The cursor stays before the gap, so a repair fetches the rest. If no
// node can fill the gap, routine comparisons spread the later deltas. Counters in an ORMap are weaker
// while a delta is missing: their value can depend on the order of the merges, and a removal can take
// earlier counts of a replica that the remover has not seen.
// Tests: TestOldStateArrivesAfterANewDelta, TestSimulationEndsWithEqualBytesAndExactCounts.
//
// A comparison replaces the full state of the paper, and takes over the cursors of the peer. It reads
// them before the values, which only grow meanwhile, and ask ends it if the peer has restarted. The
// cursors are saved after the values, so a crash can only leave them too low.
// Tests: TestPeerThatRestartsEmptyDuringARepairIsNotTrusted, TestCopyBreaksOffAndAnotherPeerContinues.
//
// A value is a list of encoded parts, which is compacted beside the updates. putCompacted keeps the
// parts that were added meanwhile. partsSince returns at least the parts that a decoded state lacks,
// and merging one twice changes nothing. putCompacted and keepDecoded discard the work of an earlier
// generation. Tests: TestCompactionKeepsWhatHappenedMeanwhile, TestConcurrentUpdatesAreAllKept.
//
// Delete raises the generation that its node knows by one. The table never forgets a name, and ignores
// lower generations. An update carries the generation that it has read, so a concurrent deletion wins.
// One node that knows of the deletion must keep its data.
// Tests: TestDeletedValueStaysDeletedAfterAWeekApart, TestLateDeletionSparesTheNextValue, the power cuts.
//
// Wait asks for cursors instead of an acknowledgment of each delta. load and replaceWriter keep the
// cursors of earlier IDs. By 3 and 4, a peer that has reached them has saved the updates. It does not
// confirm if it has refused data of that writer, and it first compares its values with the caller if
// it has taken over cursors. Tests: TestWaitIncludesUpdatesUnderEarlierNames,
// TestWaitWaitsForTheDiskOfThePeer, TestWaitDoesNotTrustTheCursorsOfANodeThatRefusedData.
//
// # Open
//
// The argument for Wait is incomplete while some node cannot decode a value. A node remembers only the
// last peer that has sent such data for a name, and forgets the refusal after a comparison with that
// peer. A node that cannot decode a stored value shows it as empty in a comparison, so its own Wait can
// succeed although the peer lacks that value. No simulation draws undecodable values.
