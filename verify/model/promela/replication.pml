/* Appending, saving and committing entries, one in each step. */

/* ---- A leader appends ---- */

#define NEXT_ENTRY(b) FIRST(OWN_ENTRIES(b) & ~ballot[b].log)

/* latestRegistry: the last entry of the leader lists the disk. */
#define IN_LATEST_REGISTRY(d, b) ((disk[d].listed & ballot[b].log) > (~disk[d].listed & ballot[b].log))

/* appendEntries. The new entry has the registry of the last one, in which d replaces the disk of its
 * node, unless d is NO_DISK. Unlike registerDisk, it keeps the nodes that have left, so more disks count. */
#define MAY_APPEND(b) (ballot[b].phase == LEADER && appended < ENTRIES && NEXT_ENTRY(b) != 0)
#define IS_REPLACED_BY(old, d) (d != NO_DISK && NODE(old) == NODE(d))
inline append(b, d) {
	entry = NEXT_ENTRY(b);
	for (i : 0 .. DISKS-1) {
		disk[i].listed = disk[i].listed | (i == d || (IN_LATEST_REGISTRY(i, b) && !IS_REPLACED_BY(i, d)) -> entry : 0)
	}
	ballot[b].log = ballot[b].log | entry;
	appended++
}

/* Propose, or the first entry of becomeLeader. */
inline propose(b) {
	printf("leader %d appends entry <log %d %d>\n", b, LOG_NAME(NEXT_ENTRY(b)));
	append(b, NO_DISK)
}

/* registerDisk, for any disk that there has ever been, and without the wait of maybeRegisterPeer. */
#define MAY_REGISTER(d, b) (MAY_APPEND(b) && ONLY_REGISTERED_DISKS_COUNT && d < NEXT_DISK && \
	!IN_LATEST_REGISTRY(d, b) && (!LEAVES(d) || HAS_OLD_VOTERS(ballot[b].log)))
inline register(d, b) {
	printf("leader %d registers %c%d in entry <log %d %d>\n", b, DISK_NAME(d), LOG_NAME(NEXT_ENTRY(b)));
	append(b, d)
}

/* Reconfigure, without its waits for a commit in this term, votersNotReady and isLosingRegistration. */
#define MAY_BEGIN_CHANGE(b) (HAS_CHANGE && JOINT_PHASE && MAY_APPEND(b) && !HAS_NEW_VOTERS(ballot[b].log))
inline beginChange(b) {
	printf("leader %d appends the joint membership in entry <log %d %d>\n", b, LOG_NAME(NEXT_ENTRY(b)));
	jointEntries = jointEntries | NEXT_ENTRY(b);
	append(b, NO_DISK)
}

/* maybeCommit appends the new voters once it has committed the joint membership. */
#define MAY_FINISH_CHANGE(b) (HAS_CHANGE && MAY_APPEND(b) && HAS_OLD_VOTERS(ballot[b].log) && \
	(!JOINT_PHASE || ((JOINT_NEEDS_COMMIT -> ballot[b].commit : ballot[b].log) & jointEntries)))
inline finishChange(b) {
	printf("leader %d appends the new voters in entry <log %d %d>\n", b, LOG_NAME(NEXT_ENTRY(b)));
	finalEntries = finalEntries | NEXT_ENTRY(b);
	append(b, NO_DISK)
}

/* ---- A disk follows ---- */

/* handleMessage accepts a message of a leader, which may have stepped down long ago. */
#define MAY_FOLLOW(d, b) (ballot[b].phase >= LEADER && IS_FREE(d) && disk[d].term <= TERM(b))
#define MISSING(d, b)    (ballot[b].log & ~disk[d].log)

/* handleAppend, mergeEntries, Saved and recordMatch. A leader saves its own log in the same way, so
 * others may save an entry first. */
#define MAY_SAVE(d, b) (MAY_FOLLOW(d, b) && MISSING(d, b) != 0)
inline save(d, b) {
	entry = FIRST(MISSING(d, b));
	printf("%c%d saves entry <log %d %d> from leader %d\n", DISK_NAME(d), LOG_NAME(entry), b);
	if
	:: disk[d].runs != b -> stepDown(d)
	:: else
	fi;
	disk[d].term = TERM(b);
	disk[d].log = UP_TO(ballot[b].log, entry);
	disk[d].dropped = 0;
	disk[d].acked = disk[d].acked | (ballot[b].phase == LEADER -> entry & OWN_ENTRIES(b) & ~ballot[b].commit : 0)
}

/* handleMessage: any message of a leader with another first entry empties the log. A Batch cannot
 * say that, so the old log stays on the disk until the node saves an entry. */
#define MAY_DROP_LOG(d, b) (NEW_GROUP && MAY_FOLLOW(d, b) && disk[d].log != 0 && FIRST(disk[d].log) != FIRST(ballot[b].log))
inline dropLog(d, b) {
	printf("%c%d drops its log, because leader %d has another first entry\n", DISK_NAME(d), b);
	stepDown(d);
	disk[d].term = TERM(b);
	disk[d].dropped = disk[d].log;
	disk[d].log = 0
}

/* loadLog: after a restart, the node has that log again. */
#define MAY_RELOAD_LOG(d) (NEW_GROUP && IS_FREE(d) && disk[d].dropped != 0)
inline reloadLog(d) {
	printf("%c%d restarts, and loads the log that it had dropped\n", DISK_NAME(d));
	stepDown(d);
	disk[d].log = disk[d].dropped;
	disk[d].dropped = 0
}

/* ---- A leader commits ---- */

#define UNCOMMITTED(b) (ballot[b].log & (COMMIT_ONLY_OWN_TERM -> OWN_ENTRIES(b) : ~INITIAL_LOG) & ~ballot[b].commit)

/* savedIndex. The second and the third line are false unless a rule is switched off. */
#define HAS_ACKNOWLEDGED(d, b) ((disk[d].acked & entry) || \
	(!COMMIT_ONLY_OWN_TERM && disk[d].term == TERM(b) && (disk[d].log & entry)) || \
	(!LEADER_COUNTS_ONLY_SAVED && disk[d].runs == b))

/* maybeCommit, without the wait of dropsItsMajority. Without a majority, nothing changes.
 * With one, the caller of Propose gets nil. */
#define MAY_COUNT_ACKS(b) (ballot[b].phase == LEADER && UNCOMMITTED(b) != 0)
inline countAcks(b) {
	entry = FIRST(UNCOMMITTED(b));
	agreeing = 0;
	for (i : 0 .. DISKS-1) {
		agreeing = agreeing | (HAS_ACKNOWLEDGED(i, b) << i)
	}
	findMajority(b);
	if
	:: hasMajority ->
		printf("leader %d commits entry <log %d %d>\n", b, LOG_NAME(entry));
		ballot[b].commit = UP_TO(ballot[b].log, entry);
		for (i : 0 .. DISKS-1) {
			disk[i].acked = disk[i].acked & ~(entry & OWN_ENTRIES(b))
		}
	:: else
	fi
}
