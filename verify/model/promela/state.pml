/* The state of the model. Read this file first. In all files, d is a disk and b is a ballot.
 *
 * There are no messages. A disk may answer a candidate at any time, and take entries from any
 * leader that there has ever been. Its answer stays on record, also if the disk is lost, and the
 * candidate or leader may count it at any later time.
 */
#include "settings.pml"

/* ---- Sets are bits ---- */

#define BIT(i)       (1 << (i))
#define HAS(set, i)  (((set) & BIT(i)) != 0)
#define SUBSET(x, y) (((x) & ~(y)) == 0)
#define FIRST(set)   ((set) & -(set))  /* its lowest bit, or 0 */
#define SIZE(set)    ((set) - (set)/2 - (set)/4 - (set)/8 - (set)/16 - (set)/32 - (set)/64)  /* of up to 7 bits */

/* ---- Ballots and logs ----
 *
 * A ballot is an election that will be won, and the leadership after it. Ballot b has the term b,
 * except that two ballots share the CONTESTED_TERM.
 *
 * Each ballot owns one bit for each entry that it may append, and later ballots own higher bits.
 * Bit 0 is the first entry of a group that is not new. A log is the set of the bits of its entries.
 * So SUBSET(x, y) says that x is a prefix of y, and x >= y that x is at least as up to date as y.
 */
#define TERM(b)           (b - (CONTESTED_TERM && b > CONTESTED_TERM))
#define RIVAL(b)          (CONTESTED_TERM && TERM(b) == CONTESTED_TERM -> 2*CONTESTED_TERM + 1 - b : 0)
#define OWN_ENTRIES(b)    ((BIT(ENTRIES_PER_LEADER) - 1) << (1 + (b-1)*ENTRIES_PER_LEADER))
#define UP_TO(log, entry) ((log) & (2*(entry) - 1))
#define INITIAL_LOG       (1 - NEW_GROUP)
#define STEPWISE_BALLOTS  (LEADERS - REDUCED)  /* reduced.pml treats the last one in another way */

#if LEADERS * ENTRIES_PER_LEADER < 15
#define ENTRY_SET short
#else
#define ENTRY_SET int
#endif

#define UNUSED    0
#define CANDIDATE 1
#define LEADER    2
#define OVER      3

typedef Ballot {
	byte      phase;
	byte      asks;   /* the disks below this number existed when the election began */
	byte      node;   /* of the candidate; only without VOTE_NAMES_DISK */
	ENTRY_SET log;    /* in the memory of the candidate or leader */
	ENTRY_SET commit  /* the entries that this leader has committed */
}
Ballot ballot[LEADERS+1];  /* ballot 0 stays UNUSED, and stands for none */
byte   appended;           /* the number of entries, for the bound ENTRIES */

/* ---- Disks ----
 *
 * The disks below VOTERS are the first ones of the nodes. The others replace lost ones, in turn.
 */
#define DISKS     (VOTERS + LOST_DISKS)
#define NO_DISK   DISKS
#define IS_NEW(d) (d >= VOTERS)
#define NODE(d)   (IS_NEW(d) -> (ONE_VOTER_LOSES_ALL -> 0 : d - VOTERS) : d)
#define NEXT_DISK (VOTERS + losses)

typedef Disk {
	byte      term;
	byte      runs;    /* the ballot in which it is the candidate or the leader, or 0 */
	byte      votes;   /* the set of ballots in which it has voted */
	ENTRY_SET log;     /* as saved */
	ENTRY_SET acked;   /* the entries that it has acknowledged to the leader that wrote them */
	ENTRY_SET listed;  /* the entries at which the registry names this disk */
	ENTRY_SET dropped  /* a log that is gone from the memory, but not from the disk: see dropLog */
}
Disk  disk[DISKS];
short running;  /* the set of disks that are in use */
short counted;  /* the set of new disks that have completed a majority; only with DISKS_RETURN */
byte  losses;

/* A candidate does nothing else, because its ballot will be won. */
#define IS_FREE(d) (HAS(running, d) && ballot[disk[d].runs].phase != CANDIDATE)

/* ---- The change of the voters ----
 *
 * A log has the new voters if it has one of the finalEntries. Otherwise it has a joint membership if
 * it has one of the jointEntries. Several leaders may begin or finish the same change.
 */
ENTRY_SET jointEntries, finalEntries;

#define HAS_CHANGE          (JOINING + LEAVING != 0)
#define OLD_VOTERS          (BIT(VOTERS) - 1 - JOINING)
#define NEW_VOTERS          (BIT(VOTERS) - 1 - LEAVING)
#define HAS_OLD_VOTERS(log) (!HAS_CHANGE || ((log) & finalEntries) == 0)
#define HAS_NEW_VOTERS(log) (HAS_CHANGE && ((log) & (jointEntries | finalEntries)) != 0)
#define JOINS(d)            HAS(JOINING, NODE(d))
#define LEAVES(d)           HAS(LEAVING, NODE(d))
#define IS_VOTER(d, log)    (JOINS(d) -> HAS_NEW_VOTERS(log) : (LEAVES(d) -> HAS_OLD_VOTERS(log) : 1))

/* ---- Variables that live within one step ----
 *
 * An inline has no variables of its own. So a loop over i must not call an inline that uses i.
 */
hidden byte i, j;
hidden int  entry, known, scratch;

/* ---- Output ----
 *
 * A disk is printed as its node and 0, or 1 if it is new. The tests turn <log ...> into names of entries.
 */
hidden byte letter[DISKS];
#define DISK_NAME(d) letter[d], IS_NEW(d)     /* for %c%d */
#define LOG_NAME(x)  x, ENTRIES_PER_LEADER    /* for <log %d %d> */

/* ---- Common parts of the actions ---- */

/* Sets known to the entries that a node in this term can know to be committed. It may know any part
 * of them. That covers advanceCommit, LearnCommit, handleVoteReply, and an index lost in a crash. */
inline findCommitted(upToTerm) {
	known = INITIAL_LOG;
	for (i : 1 .. LEADERS) {
		known = known | (TERM(i) <= upToTerm -> ballot[i].commit : 0)
	}
}

/* becomeFollower, or a crash, ends a leadership. Nobody needs its acknowledgements any more. */
inline stepDown(d) {
	if
	:: disk[d].runs ->
		ballot[disk[d].runs].phase = OVER;
		for (j : 0 .. DISKS-1) {
			disk[j].acked = disk[j].acked & ~OWN_ENTRIES(disk[d].runs)
		}
		disk[d].runs = 0
	:: else
	fi
}
