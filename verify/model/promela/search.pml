/* The search. Each disk and each ballot is a process that repeats any action whose guard is true.
 * Spin tries all orders of these steps. */
#include "model.pml"
#include "symmetry.pml"
#if REDUCED
#include "reduced.pml"
#endif

/* A search that holds is worth something only if it gets far enough. The tests look for these words. */
c_code { int reachedGoal, reachedRegistration; }
hidden byte isGoal;
inline reportGoal() {
	isGoal = losses == LOST_DISKS && known > 1 && (!HAS_CHANGE || (known & finalEntries));
	for (j : 1 .. STEPWISE_BALLOTS) {
		isGoal = isGoal && (ballot[j].phase >= LEADER || ballot[RIVAL(j)].phase >= LEADER)
	}
	if
	:: isGoal -> c_code { if (!reachedGoal) { reachedGoal = 1; puts("reached the goal"); } }
	:: else
	fi;
	if
	:: isGoal && LOST_DISKS > 0 && (disk[DISKS-1].listed & known) ->
		c_code { if (!reachedRegistration) { reachedRegistration = 1; puts("registered the last disk"); } }
	:: else
	fi
}

inline afterEachStep() {
#if REDUCED
	winAndCommitAtOnce();
	tryEachLastCandidate();
#endif
	sortVoters();
	checkInvariants();
	reportGoal()
}

#define STEPS_WITH_BALLOT(b) \
	:: d_step { MAY_CAMPAIGN(d, b) -> campaign(d, b) } \
	:: d_step { MAY_VOTE(d, b) -> vote(d, b) } \
	:: d_step { MAY_SAVE(d, b) -> save(d, b) } \
	:: d_step { MAY_DROP_LOG(d, b) -> dropLog(d, b) } \
	:: d_step { MAY_REGISTER(d, b) -> register(d, b) }

proctype diskProcess(byte d) {
	do
	:: atomic {
		if
		STEPS_WITH_BALLOT(1)
#if STEPWISE_BALLOTS >= 2
		STEPS_WITH_BALLOT(2)
#endif
#if STEPWISE_BALLOTS >= 3
		STEPS_WITH_BALLOT(3)
#endif
#if STEPWISE_BALLOTS >= 4
		STEPS_WITH_BALLOT(4)
#endif
		:: d_step { MAY_RELOAD_LOG(d) -> reloadLog(d) }
#if REDUCED
		:: d_step { MAY_VOTE_AND_LOSE_DISK(d) -> voteAndLoseDisk(d) }
		:: d_step { MAY_CAMPAIGN_BEFORE_LOSS(d) -> campaignBeforeLoss(d) }
#else
		:: d_step { MAY_LOSE_DISK(d) -> loseDisk(d) }
		:: d_step { MAY_RETURN_DISK(d) -> returnDisk(d) }
#endif
		fi;
		d_step { afterEachStep() }
	}
#if !REDUCED
	:: d_step { MAY_TAKE_COMMIT_INDEX(d) -> takeCommitIndex(d) }
#endif
	od
}

proctype ballotProcess(byte b) {
	do
	:: atomic {
		if
		:: d_step { MAY_HOLD_UNSAVED(b, 1) -> holdUnsaved(b, 1) }
		:: d_step { MAY_HOLD_UNSAVED(b, 2) -> holdUnsaved(b, 2) }
		:: d_step { MAY_COUNT_VOTES(b) && (!REDUCED || ballot[b].log == 0) -> countVotes(b) }
		:: d_step { MAY_APPEND(b) -> propose(b) }
		:: d_step { MAY_BEGIN_CHANGE(b) -> beginChange(b) }
		:: d_step { MAY_FINISH_CHANGE(b) -> finishChange(b) }
		:: d_step { MAY_COUNT_ACKS(b) && !REDUCED -> countAcks(b) }
		fi;
		d_step { afterEachStep() }
	}
	od
}

init {
	byte n;
	atomic {
		running = BIT(VOTERS) - 1;
		for (n : 0 .. VOTERS-1) {
			disk[n].log = INITIAL_LOG;
			disk[n].listed = (n < VOTERS - UNREGISTERED_VOTERS && (JOINING_REGISTERED || !JOINS(n)) -> INITIAL_LOG : 0)
		}
		for (n : 0 .. DISKS-1) {
			letter[n] = 'a' + NODE(n);
			run diskProcess(n)
		}
		for (n : 1 .. STEPWISE_BALLOTS) {
			run ballotProcess(n)
		}
	}
}
