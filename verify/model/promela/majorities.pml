/* Majorities, for elections and for commits. */

hidden int  agreeing;     /* the argument of findMajority: a set of disks */
hidden byte hasMajority;  /* its result */
hidden int  registries;   /* the entries whose registries are still to be tried */
hidden byte agreeingNodes, registeredNodes, voters;

/* isElected and quorumValue, for one set of voters. */
inline requireMajorityOf(set, applies) {
	voters = SIZE(set);
	scratch = agreeingNodes & set;
	hasMajority = hasMajority && (!applies || SIZE(scratch) > voters/2);
	scratch = registeredNodes & set;
	hasMajority = hasMajority && (!applies || SIZE(scratch) >= REGISTERED_IN_MAJORITY)
}

/* checkQuorums */
#define NEEDS_OLD_VOTERS(log) (HAS_OLD_VOTERS(log) && (JOINT_NEEDS_OLD_VOTERS || !HAS_NEW_VOTERS(log)))
#define NEEDS_NEW_VOTERS(log) (HAS_NEW_VOTERS(log) && (JOINT_NEEDS_NEW_VOTERS || !HAS_OLD_VOTERS(log)))

/* This is false unless a rule is switched off. */
#define COUNTS_UNREGISTERED(d, b) (!ONLY_REGISTERED_DISKS_COUNT || (!JOINING_NEEDS_REGISTRATION && JOINS(d)) || \
	(disk[d].runs == b && (ballot[b].phase == LEADER -> !LEADER_CHECKS_OWN_DISK : !CANDIDATE_CHECKS_OWN_DISK)))
#define COUNTS(d, b) ((disk[d].listed & FIRST(registries)) || COUNTS_UNREGISTERED(d, b))

/* Finds out whether the agreeing disks are a majority for b, by any registry that b may use. */
inline findMajority(b) {
	agreeingNodes = 0;
	for (i : 0 .. DISKS-1) {
		agreeingNodes = agreeingNodes | (HAS(agreeing, i) << NODE(i))
	}

	/* isNewGroup, bootstrapQuorum */
	voters = SIZE(OLD_VOTERS);
	hasMajority = (ballot[b].log == 0 && SIZE(agreeingNodes) >= FIRST_LEADER_VOTES);

	/* registeredDisk: the first registry counts at once, and a later one once it is committed. */
	findCommitted(TERM(b));
	registries = (REGISTRATION_NEEDS_COMMIT -> ballot[b].log & (known | FIRST(ballot[b].log)) : ballot[b].log);
	do
	:: registries != 0 && !hasMajority ->
		registeredNodes = 0;
		for (i : 0 .. DISKS-1) {
			registeredNodes = registeredNodes | ((HAS(agreeing, i) && COUNTS(i, b)) << NODE(i))
		}
		hasMajority = 1;
		requireMajorityOf(OLD_VOTERS, NEEDS_OLD_VOTERS(ballot[b].log));
#if HAS_CHANGE
		requireMajorityOf(NEW_VOTERS, NEEDS_NEW_VOTERS(ballot[b].log));
#endif
		registries = registries - FIRST(registries)
	:: else -> break
	od;

#if DISKS_RETURN
	/* For rule 4: the new disks have counted if the majority has no node to spare. */
	scratch = (ballot[b].log != 0 -> VOTERS/2 + 1 : FIRST_LEADER_VOTES);
	counted = counted | (hasMajority && SIZE(agreeingNodes) == scratch -> agreeing & -BIT(VOTERS) : 0);
#endif
	skip
}
