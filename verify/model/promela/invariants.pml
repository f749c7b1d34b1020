/* The invariants. Spin reports the name of the one that fails. */

hidden byte oneLeaderPerTerm, leadersHaveCommitted, someDiskHasCommitted, commitIndexIsTrue;

inline printState() {
	for (j : 1 .. LEADERS) {
		if
		:: ballot[j].phase >= LEADER ->
			printf("in the end, leader %d of term %d has the log [<log %d %d>], and has itself committed [<log %d %d>]\n",
				j, TERM(j), LOG_NAME(ballot[j].log), LOG_NAME(ballot[j].commit))
		:: else
		fi
	}
	for (j : 0 .. DISKS-1) {
		if
		:: HAS(running, j) -> printf("in the end, %c%d has the log [<log %d %d>]\n", DISK_NAME(j), LOG_NAME(disk[j].log))
		:: else
		fi
	}
}

/* Leaves the committed entries in known. */
inline checkInvariants() {
	oneLeaderPerTerm = 1;
	leadersHaveCommitted = 1;
	for (j : 1 .. LEADERS) {
		if
		:: ballot[j].phase >= LEADER ->
			oneLeaderPerTerm = oneLeaderPerTerm && ballot[RIVAL(j)].phase < LEADER;
			findCommitted(TERM(j) - 1);
			leadersHaveCommitted = leadersHaveCommitted && SUBSET(known, ballot[j].log)
		:: else
		fi
	}
	findCommitted(LEADERS);
	someDiskHasCommitted = !CHECK_SOME_DISK;
	for (j : 0 .. DISKS-1) {
		someDiskHasCommitted = someDiskHasCommitted || SUBSET(known, disk[j].log)
	}
	if
	:: oneLeaderPerTerm && leadersHaveCommitted && someDiskHasCommitted
	:: else ->
		printState();
		assert(oneLeaderPerTerm);
		assert(leadersHaveCommitted);
		assert(someDiskHasCommitted)
	fi
}

/* handleVoteReply: d takes a commit index from the vote or pre-vote of another disk. That changes no
 * state, because any node may know all that is committed. But the index must be true. */
hidden int votersEntries, ownEntries;
#define MAY_TAKE_COMMIT_INDEX(d) (HAS(running, d) && disk[d].log > 1)
inline takeCommitIndex(d) {
	for (j : 0 .. DISKS-1) {
		findCommitted(disk[j].term);
		votersEntries = (HAS(running, j) && disk[d].log >= disk[j].log -> disk[j].log & known : 0);
		ownEntries = disk[d].log;
		do  /* through the voter's committed entries, and those of d at the same indexes */
		:: votersEntries != 0 && ownEntries != 0 ->
			entry = FIRST(ownEntries);
			commitIndexIsTrue = SUBSET(UP_TO(disk[d].log, entry), known);
			if
			:: !commitIndexIsTrue && (entry == FIRST(votersEntries) || !COMMIT_INDEX_NEEDS_TERM) ->
				printf("%c%d takes a commit index from %c%d, which covers its own entry <log %d %d>\n",
					DISK_NAME(d), DISK_NAME(j), LOG_NAME(entry));
				printState();
				assert(commitIndexIsTrue)
			:: else
			fi;
			votersEntries = votersEntries - FIRST(votersEntries);
			ownEntries = ownEntries - entry
		:: else -> break
		od
	}
	skip
}
