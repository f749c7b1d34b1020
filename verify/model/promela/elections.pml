/* Elections. Each action has a guard MAY_..., which says when it can happen. */

/* One batch holds at most maxBatchBytes, so a candidate can have entries that it has not saved. The first
 * ballot has no leader to get them from. For the last one, they are as good as saved, because no
 * election follows the crash that would lose them. */
#define MAY_HAVE_UNSAVED(b) (b > 1 && b < LEADERS)

/* mayCampaign. An empty node is no voter unless it has Config.Voters. A node that joins needs the joint
 * entry, if only in its memory. A node that leaves need not know that its removal is committed. */
#define SEES_ITSELF_AS_VOTER(d, b) (JOINS(d) -> \
	HAS_NEW_VOTERS(disk[d].log) || (MAY_HAVE_UNSAVED(b) && disk[d].log != 0 && jointEntries != 0) : \
	disk[d].log != 0 || !IS_NEW(d) || !RULE_1_WITHOUT_VOTERS)

/* startElection, after any pre-votes and failed elections, or at the request of a leader. */
#define MAY_CAMPAIGN(d, b) (IS_FREE(d) && ballot[b].phase == UNUSED && disk[d].term < TERM(b) && SEES_ITSELF_AS_VOTER(d, b))
inline campaign(d, b) {
	printf("%c%d campaigns in term %d, as candidate %d\n", DISK_NAME(d), TERM(b), b);
	stepDown(d);
	disk[d].term = TERM(b);
	disk[d].runs = b;
	disk[d].votes = disk[d].votes | BIT(b);
	ballot[b].phase = CANDIDATE;
	ballot[b].log = disk[d].log;
	ballot[b].asks = (ASK_ONLY_EXISTING_DISKS -> NEXT_DISK : DISKS);  /* requestVotes */
	ballot[b].node = (VOTE_NAMES_DISK -> 0 : NODE(d))
}

/* NextBatch has left out an entry that the candidate got from an earlier leader. This is a part of
 * campaign, because the log of a candidate never changes. So after a vote of another disk, it does nothing. */
#define MAY_HOLD_UNSAVED(b, earlier) (MAY_HAVE_UNSAVED(b) && TERM(earlier) < TERM(b) && \
	ballot[b].phase == CANDIDATE && ballot[earlier].phase >= LEADER && \
	ballot[b].log != 0 && ballot[b].log != ballot[earlier].log && SUBSET(ballot[b].log, ballot[earlier].log))
inline holdUnsaved(b, earlier) {
	entry = FIRST(ballot[earlier].log & ~ballot[b].log);
	for (i : 0 .. DISKS-1) {
		entry = (HAS(disk[i].votes, b) && disk[i].runs != b -> 0 : entry)
	}
	if
	:: entry != 0 ->
		printf("candidate %d has entry <log %d %d> only in its memory\n", b, LOG_NAME(entry));
		ballot[b].log = ballot[b].log | entry
	:: else
	fi
}

/* requestVotes: the log of the candidate says whom it asks. */
#define IS_ASKED(d, b) (ballot[b].phase == CANDIDATE && d < ballot[b].asks && IS_VOTER(d, ballot[b].log))
/* handleVoteRequest: a disk has one vote in a term. */
#define HAS_VOTE_LEFT(d, b) (disk[d].term <= TERM(b) && !HAS(disk[d].votes, b) && \
	(!HAS(disk[d].votes, RIVAL(b)) || (!VOTE_NAMES_DISK && ballot[b].node == ballot[RIVAL(b)].node)))
/* isUpToDate */
#define ACCEPTS_LOG(d, theirs) (theirs >= disk[d].log || !VOTERS_COMPARE_LOGS)

/* handleVoteRequest, and the save that its reply waits for. */
#define MAY_VOTE(d, b) (IS_ASKED(d, b) && IS_FREE(d) && HAS_VOTE_LEFT(d, b) && ACCEPTS_LOG(d, ballot[b].log) && \
	(NEW_DISK_ELECTS_FIRST_LEADER || ballot[b].log != 0 || !IS_NEW(d)))
inline vote(d, b) {
	printf("%c%d votes for candidate %d\n", DISK_NAME(d), b);
	stepDown(d);
	disk[d].term = TERM(b);
	disk[d].votes = disk[d].votes | BIT(b)
}

/* checkElection, becomeLeader and appendFirstRegistry. Without a majority, nothing changes. */
#define MAY_COUNT_VOTES(b) (ballot[b].phase == CANDIDATE)
inline countVotes(b) {
	agreeing = 0;
	for (i : 0 .. DISKS-1) {
		agreeing = agreeing | (HAS(disk[i].votes, b) << i)
	}
	findMajority(b);
	if
	:: hasMajority ->
		printf("candidate %d wins, and is leader %d\n", b, b);
		entry = (ballot[b].log == 0 -> FIRST(OWN_ENTRIES(b)) : 0);
		if
		:: entry != 0 -> printf("leader %d registers the disks that have elected it, in entry <log %d %d>\n", b, LOG_NAME(entry))
		:: else
		fi;
		ballot[b].phase = LEADER;
		ballot[b].asks = 0;
		ballot[b].log = ballot[b].log | entry;
		for (i : 0 .. DISKS-1) {
			disk[i].listed = disk[i].listed | (HAS(agreeing, i) -> entry : 0);
			disk[i].votes = disk[i].votes & ~(RIVAL(b) -> 0 : BIT(b))  /* only a rival still needs them */
		}
	:: else
	fi
}
