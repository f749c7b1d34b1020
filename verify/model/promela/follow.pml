/* Reads the steps of real runs from record_test.go, and checks that the model allows each one.
 * A step has four characters: its kind, a disk, a ballot and an argument. */
#define FOLLOW
#include "model.pml"

chan STDIN;

#define REQUIRE(condition, message) if :: condition :: else -> printf message; assert(false) fi

int size;
inline countEntries(set) {
	size = 0;
	for (i : 0 .. LEADERS * ENTRIES_PER_LEADER) {
		size = size + HAS(set, i)
	}
}

inline commitUpTo(b, index) {
	do
	:: countEntries(ballot[b].commit);
		if
		:: size >= index -> break
		:: else
		fi;
		REQUIRE(MAY_COUNT_ACKS(b), ("refused: leader %d commits index %d, but has no such entry of its own\n", b, index));
		countAcks(b);
		REQUIRE(hasMajority, ("refused: leader %d commits index %d without a majority\n", b, index))
	od
}

inline beginRun() {
	running = BIT(VOTERS) - 1;
	losses = 0;
	appended = 0;
	jointEntries = 0;
	finalEntries = 0;
	for (i : 0 .. DISKS-1) {
		letter[i] = 'a' + NODE(i);
		erase(i);
		disk[i].runs = 0;
		disk[i].votes = 0;
		disk[i].acked = 0;
		disk[i].listed = 0
	}
	for (i : 1 .. LEADERS) {
		ballot[i].phase = UNUSED;
		ballot[i].log = 0;
		ballot[i].commit = 0
	}
}

inline takeStep(kind, d, b, argument) {
	if
	:: kind == 'C' ->
		REQUIRE(MAY_CAMPAIGN(d, b), ("refused: %c%d campaigns as candidate %d, without MAY_CAMPAIGN\n", DISK_NAME(d), b));
		campaign(d, b)
	:: kind == 'V' ->
		REQUIRE(MAY_VOTE(d, b), ("refused: %c%d votes for candidate %d, without MAY_VOTE\n", DISK_NAME(d), b));
		vote(d, b)
	:: kind == 'W' ->
		REQUIRE(MAY_COUNT_VOTES(b), ("refused: ballot %d is won without a campaign\n", b));
		countVotes(b);
		REQUIRE(hasMajority, ("refused: candidate %d wins without a majority\n", b))
	:: kind == 'P' ->
		REQUIRE(MAY_APPEND(b), ("refused: leader %d appends an entry, without MAY_APPEND\n", b));
		propose(b)
	:: kind == 'R' ->  /* The code may drop a node that is to join, and register it again. The model keeps it. */
		REQUIRE(MAY_REGISTER(d, b) || (JOINS(d) && MAY_APPEND(b)), ("refused: leader %d registers %c%d, without MAY_REGISTER\n", b, DISK_NAME(d)));
		register(d, b)
	:: kind == 'J' ->
		REQUIRE(MAY_BEGIN_CHANGE(b), ("refused: leader %d appends the joint membership, without MAY_BEGIN_CHANGE\n", b));
		beginChange(b)
	:: kind == 'F' ->
		REQUIRE(MAY_FINISH_CHANGE(b), ("refused: leader %d appends the new voters, without MAY_FINISH_CHANGE\n", b));
		finishChange(b)
	:: kind == 'S' ->
		REQUIRE(MAY_SAVE(d, b), ("refused: %c%d saves an entry from leader %d, without MAY_SAVE\n", DISK_NAME(d), b));
		save(d, b);
		countEntries(disk[d].log);
		REQUIRE(size == argument, ("refused: the log of %c%d ends at index %d, and in the model at %d\n", DISK_NAME(d), argument, size))
	:: kind == 'D' && disk[d].log == 0  /* The dropped entries were not saved. */
	:: kind == 'D' && disk[d].log != 0 ->
		REQUIRE(MAY_DROP_LOG(d, b), ("refused: %c%d drops its log for leader %d, without MAY_DROP_LOG\n", DISK_NAME(d), b));
		dropLog(d, b)
	:: kind == 'O' ->
		REQUIRE(MAY_RELOAD_LOG(d), ("refused: %c%d loads a dropped log, without MAY_RELOAD_LOG\n", DISK_NAME(d)));
		reloadLog(d)
	:: kind == 'M' ->
		commitUpTo(b, argument)
	:: kind == 'K' ->
		findCommitted(b);
		countEntries((disk[d].log & known));
		REQUIRE(size >= argument, ("refused: %c%d has the commit index %d, but can know only %d\n", DISK_NAME(d), argument, size))
	:: kind == 'L' ->
		REQUIRE(MAY_LOSE_DISK(d), ("refused: %c%d is lost, without MAY_LOSE_DISK\n", DISK_NAME(d)));
		loseDisk(d);
		REQUIRE(rulesHold, ("refused: %c%d is lost against the rules\n", DISK_NAME(d)))
	:: else ->
		REQUIRE(false, ("refused: the recording has an unknown step, or ends early\n"))
	fi
}

init {
	int kind, stepDisk, stepBallot, argument, runs, steps;
	beginRun();
	do
	:: STDIN?kind;
		if
		:: kind == '.' -> break
		:: kind == '\n' ->
			printf("end of a run\n");
			runs++;
			beginRun()
		:: else ->
			STDIN?stepDisk;
			STDIN?stepBallot;
			STDIN?argument;
			stepDisk = stepDisk - '0';
			stepBallot = stepBallot - '0';
			argument = argument - '0';
			takeStep(kind, stepDisk, stepBallot, argument);
			checkInvariants();
			steps++
		fi
	od;
	printf("allowed %d steps of %d runs\n", steps, runs)
}
