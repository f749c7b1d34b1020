package model

// A search tries all runs of a model within the bounds of its settings. The settings.pml of that model
// explains them, and has their defaults.
type search struct {
	name     string
	want     verdict
	settings string
}

// The searches of Raft. docs/internals/raft-model.md lists the bounds that hold.
var quickSearches = []search{
	// The code as it is, under the rules for lost disks.
	{"2 voters, new group, two losses", holds, "VOTERS=2 LOST_DISKS=2 NEW_GROUP=1"},
	{"3 voters", holds, "VOTERS=3"},
	{"3 voters, two losses", holds, "VOTERS=3 LEADERS=2 ENTRIES_PER_LEADER=3 ENTRIES=4 LOST_DISKS=2"},
	{"3 voters, one voter loses two disks", holds, "VOTERS=3 ENTRIES=2 LOST_DISKS=2 ONE_VOTER_LOSES_ALL=1"},
	{"3 voters, new group, two losses", holds, "VOTERS=3 ENTRIES=2 LOST_DISKS=2 NEW_GROUP=1"},
	{"3 voters, two candidates in term 2", holds, "VOTERS=3 CONTESTED_TERM=2 LOST_DISKS=2"},
	{"3 voters, two candidates in term 1", holds, "VOTERS=3 ENTRIES=2 CONTESTED_TERM=1 LOST_DISKS=2 NEW_GROUP=1"},
	{"3 voters, a disk returns", holds, "VOTERS=3 ENTRIES=2 DISKS_RETURN=1 NEW_GROUP=1"},
	{"4 voters, two losses", holds, "VOTERS=4 LEADERS=2 LOST_DISKS=2"},
	{"4 voters, without the symmetry reduction", holds, "VOTERS=4 LEADERS=2 ENTRIES=2 SYMMETRY=0"},
	{"4 voters, one not registered yet", holds, "VOTERS=4 LEADERS=2 ENTRIES=2 LOST_DISKS=2 UNREGISTERED_VOTERS=1"},
	{"4 voters, two candidates in term 2", holds, "VOTERS=4 ENTRIES=1 ENTRIES_PER_LEADER=1 CONTESTED_TERM=2 LOST_DISKS=2"},
	{"4 voters, new group", holds, "VOTERS=4 ENTRIES=0 ENTRIES_PER_LEADER=1 NEW_GROUP=1"},
	{"5 voters", holds, "VOTERS=5 LEADERS=2"},
	{"5 voters, two candidates in term 2", holds, "VOTERS=5 ENTRIES=1 ENTRIES_PER_LEADER=1 CONTESTED_TERM=2"},
	{"5 voters, new group", holds, "VOTERS=5 ENTRIES=0 ENTRIES_PER_LEADER=1 NEW_GROUP=1"},

	// Faults that the code has had.
	{"plain Raft with a wiped disk", leadersHaveCommitted, "VOTERS=3 LEADERS=2 ENTRIES=1 ONLY_REGISTERED_DISKS_COUNT=0 FIRST_LEADER_VOTES=2 VOTE_NAMES_DISK=0 ASK_ONLY_EXISTING_DISKS=0"},
	{"the bug that v0.8.0 fixed", commitIndexIsTrue, "VOTERS=3 COMMIT_INDEX_NEEDS_TERM=0"},

	// Each rule of the code is switched off.
	{"any disk counts", leadersHaveCommitted, "VOTERS=3 LEADERS=2 ONLY_REGISTERED_DISKS_COUNT=0"},
	{"an unregistered disk completes an odd majority", leadersHaveCommitted, "VOTERS=3 LEADERS=2 REGISTERED_IN_MAJORITY=1"},
	{"a registration counts at once", leadersHaveCommitted, "VOTERS=3 LEADERS=2 REGISTRATION_NEEDS_COMMIT=0"},
	{"a majority elects the first leader", leadersHaveCommitted, "VOTERS=3 LEADERS=2 NEW_GROUP=1 FIRST_LEADER_VOTES=2"},
	{"a vote is for a name", oneLeaderPerTerm, "VOTERS=3 CONTESTED_TERM=2 VOTE_NAMES_DISK=0"},
	{"a candidate asks any disk: new group", leadersHaveCommitted, "VOTERS=3 ENTRIES=1 NEW_GROUP=1 ASK_ONLY_EXISTING_DISKS=0"},
	{"a candidate asks any disk: 4 voters", leadersHaveCommitted, "VOTERS=4 LEADERS=2 ENTRIES=2 LOST_DISKS=2 ASK_ONLY_EXISTING_DISKS=0"},
	{"a candidate asks any disk: harmless in a running group of 3", holds, "VOTERS=3 LOST_DISKS=2 ENTRIES=2 ASK_ONLY_EXISTING_DISKS=0"},
	{"a candidate counts its own new disk", leadersHaveCommitted, "VOTERS=3 CANDIDATE_CHECKS_OWN_DISK=0"},
	{"a leader counts its own new disk: harmless with 3 voters", holds, "VOTERS=3 LEADER_CHECKS_OWN_DISK=0"},
	{"a leader counts its own new disk: 5 voters", leadersHaveCommitted, "VOTERS=5 ENTRIES=1 ENTRIES_PER_LEADER=1 LEADER_CHECKS_OWN_DISK=0"},
	{"a new disk inherits acknowledgements: harmless here", holds, "VOTERS=4 LEADERS=2 ENTRIES=2 LOST_DISKS=2 NEW_DISK_RESETS_MATCH=0"},
	{"a leader counts its unsaved log", someDiskHasCommitted, "VOTERS=3 LEADERS=2 LEADER_COUNTS_ONLY_SAVED=0"},
	{"voters do not compare logs", leadersHaveCommitted, "VOTERS=3 LEADERS=2 LOST_DISKS=0 VOTERS_COMPARE_LOGS=0"},
	{"a leader commits entries of earlier terms", leadersHaveCommitted, "VOTERS=3 LEADERS=4 ENTRIES=2 ENTRIES_PER_LEADER=1 LOST_DISKS=0 COMMIT_ONLY_OWN_TERM=0"},

	// The operator breaks each rule for lost disks.
	{"rule 1: one voter", leadersHaveCommitted, "VOTERS=1 LEADERS=2 RULE_1_WITHOUT_VOTERS=0 CHECK_SOME_DISK=0"},
	{"rule 1: not needed with 3 voters while rule 2 holds", holds, "VOTERS=3 ENTRIES=2 NEW_GROUP=1 LOST_DISKS=2 RULE_1_WITHOUT_VOTERS=0"},
	{"rule 2: the node has only copied the committed entries", someDiskHasCommitted, "VOTERS=3 LEADERS=2 LOST_DISKS=2 RULE_2_READY=0"},
	{"rule 2: a new group starts again", leadersHaveCommitted, "VOTERS=3 LEADERS=2 ENTRIES=1 NEW_GROUP=1 LOST_DISKS=2 RULE_2_CAUGHT_UP=0 CHECK_SOME_DISK=0"},
	{"rule 2: a running group of 3 stops, and elects no wrong leader", holds, "VOTERS=3 ENTRIES=2 LOST_DISKS=2 RULE_2_CAUGHT_UP=0 CHECK_SOME_DISK=0"},
	{"rule 2: two wrong directories, and the real ones return", holds, "VOTERS=3 LEADERS=2 ENTRIES=2 LOST_DISKS=2 RULE_2_CAUGHT_UP=0 DISKS_RETURN=1"},
	{"rule 3: not needed if only registered disks count", holds, "VOTERS=4 LEADERS=2 LOST_DISKS=2 RULE_3_STEPPED_DOWN=0 REGISTERED_IN_MAJORITY=3"},
	{"rule 3: a leader of 4 is paused during two losses", leadersHaveCommitted, "VOTERS=4 LEADERS=2 LOST_DISKS=2 RULE_3_STEPPED_DOWN=0 CHECK_SOME_DISK=0"},
	{"rule 3: a leader of 4 is paused, and the others become 3", leadersHaveCommitted, "VOTERS=4 LEAVING=A LEADERS=2 LOST_DISKS=2 CHECK_SOME_DISK=0 RULE_3_AFTER_CHANGE=0"},
	{"rule 4: a disk returns while there is a leader", leadersHaveCommitted, "VOTERS=3 LEADERS=2 DISKS_RETURN=1 RULE_4_NO_LEADER=0"},
	{"rule 4: a disk returns during an election", leadersHaveCommitted, "VOTERS=3 ENTRIES=2 DISKS_RETURN=1 RULE_4_NO_CANDIDATE=0"},
	{"rule 4: the successor has elected a first leader", leadersHaveCommitted, "VOTERS=3 ENTRIES=2 NEW_GROUP=1 DISKS_RETURN=1 RULE_4_NO_MAJORITY=0"},
	{"rule 4: a disk returns after its successor has counted", leadersHaveCommitted, "VOTERS=3 LEADERS=2 DISKS_RETURN=1 RULE_4_NOT_REGISTERED=0 RULE_4_NO_MAJORITY=0"},
	{"rule 5: an election outlasts a loss in a new group of 5", leadersHaveCommitted, "VOTERS=5 ENTRIES=0 ENTRIES_PER_LEADER=1 NEW_GROUP=1 RULE_5_RESTART=0"},
	{"rule 5: not needed if a new disk elects no first leader", holds, "VOTERS=5 ENTRIES=0 ENTRIES_PER_LEADER=1 NEW_GROUP=1 RULE_5_RESTART=0 NEW_DISK_ELECTS_FIRST_LEADER=0"},

	// One change of the voters. Node a loses the first disk.
	{"replace a voter of 3; one that stays loses its disk", holds, "VOTERS=4 LEAVING=C JOINING=D LEADERS=2 ENTRIES_PER_LEADER=4 ENTRIES=4 JOINING_REGISTERED=0 REDUCED=1"},
	{"replace the voter that loses its disk", holds, "VOTERS=4 LEAVING=A JOINING=D LEADERS=2 ENTRIES_PER_LEADER=4 ENTRIES=4 REDUCED=1"},
	{"replace a voter; the new one loses its disk", holds, "VOTERS=4 LEAVING=D JOINING=A LEADERS=2 ENTRIES_PER_LEADER=4 ENTRIES=4 JOINING_REGISTERED=0 REDUCED=1"},
	{"replace the voter that loses its disk, new group", holds, "VOTERS=4 LEAVING=A JOINING=D LEADERS=2 ENTRIES_PER_LEADER=3 ENTRIES=2 NEW_GROUP=1 REDUCED=1"},
	{"3 to 4; an old voter loses its disk", holds, "VOTERS=4 JOINING=D LEADERS=2 ENTRIES_PER_LEADER=4 ENTRIES=4 JOINING_REGISTERED=0 REDUCED=1"},
	{"3 to 4; the new voter loses its disk", holds, "VOTERS=4 JOINING=A LEADERS=2 ENTRIES_PER_LEADER=4 ENTRIES=4 JOINING_REGISTERED=0 REDUCED=1"},
	{"3 to 5; an old voter loses its disk", holds, "VOTERS=5 JOINING=D+E LEADERS=2 ENTRIES_PER_LEADER=4 ENTRIES=4 REDUCED=1"},
	{"3 to 5; a new voter loses its disk", holds, "VOTERS=5 JOINING=A+E LEADERS=2 ENTRIES_PER_LEADER=3 ENTRIES=3 REDUCED=1"},
	{"3 to 2; a voter that stays loses its disk", holds, "VOTERS=3 LEAVING=C ENTRIES_PER_LEADER=3 ENTRIES=3 REDUCED=1"},
	{"3 to 2; the voter that leaves loses its disk", holds, "VOTERS=3 LEAVING=A ENTRIES_PER_LEADER=3 ENTRIES=3 REDUCED=1"},
	{"3 to 2, not reduced", holds, "VOTERS=3 LEAVING=C LEADERS=2 ENTRIES_PER_LEADER=3 ENTRIES=3"},
	{"3 to 2, two losses", holds, "VOTERS=3 LEAVING=C LEADERS=2 ENTRIES_PER_LEADER=4 ENTRIES=4 LOST_DISKS=2 REDUCED=1"},
	{"2 to 3; an old voter loses its disk", holds, "VOTERS=3 JOINING=C LEADERS=2 ENTRIES_PER_LEADER=4 ENTRIES=4 JOINING_REGISTERED=0 REDUCED=1"},
	{"2 to 3; the new voter loses its disk", holds, "VOTERS=3 JOINING=A LEADERS=2 ENTRIES_PER_LEADER=4 ENTRIES=4 JOINING_REGISTERED=0 REDUCED=1"},

	// Each rule of a change is switched off.
	{"no joint phase: replace", leadersHaveCommitted, "VOTERS=4 LEAVING=C JOINING=D LEADERS=2 ENTRIES=1 JOINT_PHASE=0 REDUCED=1"},
	{"no joint phase: 3 to 5", leadersHaveCommitted, "VOTERS=5 JOINING=D+E LEADERS=2 ENTRIES=1 JOINT_PHASE=0 REDUCED=1"},
	{"the joint entry need not be committed", leadersHaveCommitted, "VOTERS=4 LEAVING=C JOINING=D LEADERS=2 ENTRIES=2 JOINT_NEEDS_COMMIT=0 REDUCED=1"},
	{"a joint membership needs only the old majority", leadersHaveCommitted, "VOTERS=4 LEAVING=C JOINING=D LEADERS=2 ENTRIES=2 JOINT_NEEDS_NEW_VOTERS=0 REDUCED=1"},
	{"a joint membership needs only the new majority", leadersHaveCommitted, "VOTERS=4 LEAVING=C JOINING=D LEADERS=2 ENTRIES=2 JOINT_NEEDS_OLD_VOTERS=0 REDUCED=1"},
	{"a voter that joins counts unregistered", leadersHaveCommitted, "VOTERS=4 LEAVING=D JOINING=A LEADERS=2 ENTRIES=2 JOINING_NEEDS_REGISTRATION=0 REDUCED=1"},
	{"a voter that joins counts unregistered, not reduced", leadersHaveCommitted, "VOTERS=4 LEAVING=D JOINING=A LEADERS=2 ENTRIES=2 JOINING_NEEDS_REGISTRATION=0"},
	{"the registration of a voter that joins counts at once", leadersHaveCommitted, "VOTERS=4 LEAVING=D JOINING=A LEADERS=2 ENTRIES_PER_LEADER=3 REGISTRATION_NEEDS_COMMIT=0 REDUCED=1"},

	// The reduced search must find the known counterexamples too.
	{"reduced: an election outlasts a loss in a new group of 5", leadersHaveCommitted, "VOTERS=5 ENTRIES=0 ENTRIES_PER_LEADER=1 NEW_GROUP=1 REDUCED=1 RULE_5_RESTART=0"},
	{"reduced: an unregistered disk completes an odd majority", leadersHaveCommitted, "VOTERS=3 LEADERS=2 REGISTERED_IN_MAJORITY=1 REDUCED=1"},
	{"reduced: a majority elects the first leader", leadersHaveCommitted, "VOTERS=3 LEADERS=2 NEW_GROUP=1 FIRST_LEADER_VOTES=2 REDUCED=1"},
	{"reduced: a leader counts its own new disk", leadersHaveCommitted, "VOTERS=5 ENTRIES=1 ENTRIES_PER_LEADER=1 LEADER_CHECKS_OWN_DISK=0 REDUCED=1"},
	{"reduced: a leader commits entries of earlier terms", leadersHaveCommitted, "VOTERS=3 LEADERS=4 ENTRIES=2 ENTRIES_PER_LEADER=1 LOST_DISKS=0 COMMIT_ONLY_OWN_TERM=0 REDUCED=1"},
	{"reduced: 4 to 3, two losses, a paused leader", leadersHaveCommitted, "VOTERS=4 LEAVING=A LOST_DISKS=2 CHECK_SOME_DISK=0 REDUCED=1 RULE_3_AFTER_CHANGE=0"},
}

var longSearches = []search{
	// The voters stay the same.
	{"3 voters, 4 entries, two losses", holds, "VOTERS=3 ENTRIES_PER_LEADER=3 ENTRIES=4 LOST_DISKS=2"},
	{"3 voters, 4 leaders", holds, "VOTERS=3 LEADERS=4 ENTRIES=3"},
	{"3 voters, 4 leaders, new group", holds, "VOTERS=3 LEADERS=4 ENTRIES=1 NEW_GROUP=1"},
	{"4 voters", holds, "VOTERS=4"},
	{"4 voters, two losses", holds, "VOTERS=4 ENTRIES=2 LOST_DISKS=2"},
	{"4 voters, new group", holds, "VOTERS=4 ENTRIES=1 NEW_GROUP=1"},
	{"4 voters, disks return", holds, "VOTERS=4 LEADERS=2 ENTRIES=2 LOST_DISKS=2 DISKS_RETURN=1"},
	{"5 voters", holds, "VOTERS=5"},
	{"5 voters, two losses", holds, "VOTERS=5 LEADERS=2 LOST_DISKS=2"},
	{"5 voters, one not registered yet, a disk returns", holds, "VOTERS=5 LEADERS=2 ENTRIES=2 UNREGISTERED_VOTERS=1 DISKS_RETURN=1"},
	{"5 voters, new group", holds, "VOTERS=5 ENTRIES=1 NEW_GROUP=1"},

	// One change of the voters.
	{"replace, 3 leaders; a voter that stays loses its disk", holds, "VOTERS=4 LEAVING=C JOINING=D ENTRIES_PER_LEADER=3 ENTRIES=3 REDUCED=1"},
	{"replace, 3 leaders; the voter that leaves loses its disk", holds, "VOTERS=4 LEAVING=A JOINING=D ENTRIES_PER_LEADER=3 ENTRIES=3 REDUCED=1"},
	{"replace, 3 leaders; the new voter loses its disk", holds, "VOTERS=4 LEAVING=D JOINING=A ENTRIES_PER_LEADER=3 ENTRIES=3 REDUCED=1"},
	{"3 to 4, 3 leaders", holds, "VOTERS=4 JOINING=D ENTRIES_PER_LEADER=3 ENTRIES=3 REDUCED=1"},
	{"3 to 4, 3 leaders; the new voter loses its disk", holds, "VOTERS=4 JOINING=A ENTRIES_PER_LEADER=3 ENTRIES=3 REDUCED=1"},
	{"3 to 2, 3 leaders, 4 entries", holds, "VOTERS=3 LEAVING=C ENTRIES_PER_LEADER=4 ENTRIES=4 REDUCED=1"},
	{"3 to 5, 3 leaders", holds, "VOTERS=5 JOINING=D+E ENTRIES_PER_LEADER=3 ENTRIES=3 REDUCED=1"},
	{"replace the voter that loses its disk, and lose another", holds, "VOTERS=4 LEAVING=A JOINING=D LOST_DISKS=2 LEADERS=2 ENTRIES_PER_LEADER=4 ENTRIES=4 REDUCED=1"},
	{"3 to 4, two losses", holds, "VOTERS=4 JOINING=D LOST_DISKS=2 LEADERS=2 ENTRIES_PER_LEADER=4 ENTRIES=4 REDUCED=1"},
	{"4 to 3, two losses", holds, "VOTERS=4 LEAVING=A LEADERS=2 LOST_DISKS=2"},
	{"replace the voter that loses its disk, 3 leaders, 4 entries", holds, "VOTERS=4 LEAVING=A JOINING=D ENTRIES_PER_LEADER=4 ENTRIES=4 REDUCED=1"},
	{"replace, 3 leaders, 4 entries; a voter that stays loses its disk", holds, "VOTERS=4 LEAVING=C JOINING=D ENTRIES_PER_LEADER=4 ENTRIES=4 REDUCED=1"},
}
