/* The smaller search of the setting REDUCED. The last ballot appends nothing, and is only a question
 * after each step: could a log that lacks a committed entry win now? The other ballots win and commit
 * as soon as they can. docs/internals/raft-model.md says what that leaves out. */

#define LAST LEADERS

hidden byte each;

/* A disk that has voted in the last ballot does nothing more. So only a disk that gets lost votes in a
 * step of its own, and the others vote here. */
inline checkLastElection() {
	findCommitted(LAST);
	if
	:: !SUBSET(known, ballot[LAST].log) ->
		agreeing = 0;
		for (i : 0 .. DISKS-1) {
			agreeing = agreeing | ((HAS(disk[i].votes, LAST) || MAY_VOTE(i, LAST)) << i)
		}
		findMajority(LAST);
		leadersHaveCommitted = !hasMajority;
		if
		:: hasMajority ->
			printf("candidate %d can win with the log [<log %d %d>]\n", LAST, LOG_NAME(ballot[LAST].log));
			for (i : 0 .. DISKS-1) {
				if
				:: HAS(agreeing, i) -> printf("%c%d has voted for it, or would\n", DISK_NAME(i))
				:: else
				fi
			}
			printState();
			assert(leadersHaveCommitted)
		:: else
		fi
	:: else
	fi
}

/* A first election stays a step of its own, because further votes change its registry. */
inline winAndCommitAtOnce() {
	for (each : 1 .. LAST-1) {
		if
		:: MAY_COUNT_VOTES(each) && ballot[each].log != 0 -> countVotes(each)
		:: else
		fi;
		hasMajority = 1;
		do
		:: hasMajority && MAY_COUNT_ACKS(each) -> countAcks(each)
		:: else -> break
		od
	}
}

inline tryEachLastCandidate() {
	for (each : 0 .. DISKS-1) {
		if
		:: MAY_CAMPAIGN(each, LAST) ->
			ballot[LAST].phase = CANDIDATE;
			ballot[LAST].log = disk[each].log;
			ballot[LAST].asks = DISKS;
			checkLastElection();
			ballot[LAST].phase = UNUSED;
			ballot[LAST].log = 0;
			ballot[LAST].asks = 0
		:: else
		fi
	}
	if
	:: ballot[LAST].phase == CANDIDATE -> checkLastElection()
	:: else
	fi
}

/* Like loseDisk, but the disk first votes in the last ballot if it can, and may be its candidate. */
#define MAY_VOTE_AND_LOSE_DISK(d) (IS_NEXT_TO_BE_LOST(d) && (IS_FREE(d) || disk[d].runs == LAST))
inline voteAndLoseDisk(d) {
	checkRulesForLoss(d);
	if
	:: rulesHold ->
		if
		:: MAY_VOTE(d, LAST) -> vote(d, LAST)
		:: disk[d].runs == LAST -> disk[d].runs = 0
		:: else
		fi;
		replaceByEmptyDisk(d)
	:: else
	fi
}

/* The last ballot begins in a step only to get the vote of the disk that is lost next. */
#define DISK_TO_LOSE (ONE_VOTER_LOSES_ALL && losses > 0 -> VOTERS : NODE(NEXT_DISK))
#define MAY_CAMPAIGN_BEFORE_LOSS(d) (losses < LOST_DISKS && MAY_CAMPAIGN(d, LAST) && \
	IS_FREE(DISK_TO_LOSE) && ACCEPTS_LOG(DISK_TO_LOSE, disk[d].log))
inline campaignBeforeLoss(d) {
	each = DISK_TO_LOSE;
	campaign(d, LAST);
	voteAndLoseDisk(each)
}
