/* The settings of the model. The defaults are the code as it is, under the rules for lost disks.
 * The tests write the settings of a search into chosen.pml, and refuse a name that is not below. */
#include "chosen.pml"

/* The nodes. A set of nodes is a sum, such as D+E. */
#define A 1
#define B 2
#define C 4
#define D 8
#define E 16

/* ---- Bounds ---- */

#ifndef VOTERS
#define VOTERS 3  /* including those that join or leave */
#endif
#ifndef LEADERS
#define LEADERS 3  /* from 2 to 4 */
#endif
#ifndef ENTRIES
#define ENTRIES 3  /* that all leaders append together, apart from first registries */
#endif
#ifndef ENTRIES_PER_LEADER
#define ENTRIES_PER_LEADER 2  /* including a first registry */
#endif
#ifndef LOST_DISKS
#define LOST_DISKS 1  /* up to 3: the nodes a, b and c lose one each, in this order */
#endif
#ifndef ONE_VOTER_LOSES_ALL
#define ONE_VOTER_LOSES_ALL 0  /* 1: node a loses all these disks */
#endif
#ifndef DISKS_RETURN
#define DISKS_RETURN 0  /* 1: the first disk of a voter may return in the place of its successor */
#endif
#ifndef CONTESTED_TERM
#define CONTESTED_TERM 0  /* the term for which two of the LEADERS compete; 0: none */
#endif
#ifndef NEW_GROUP
#define NEW_GROUP 0  /* 1: all logs begin empty; 0: all voters have committed a first entry */
#endif
#ifndef UNREGISTERED_VOTERS
#define UNREGISTERED_VOTERS 0  /* the number of voters that this first entry does not register */
#endif
#ifndef JOINING
#define JOINING 0  /* the set of nodes that a change of the voters adds */
#endif
#ifndef LEAVING
#define LEAVING 0  /* the set of nodes that it removes */
#endif
#ifndef JOINING_REGISTERED
#define JOINING_REGISTERED 1  /* 1: the first entry registers the nodes that join; 0: that takes an entry each */
#endif

/* ---- The search ---- */

#ifndef SYMMETRY
#define SYMMETRY 1  /* states count as one if they differ only in the names of equal voters */
#endif
#ifndef REDUCED
#define REDUCED 0  /* 1: the smaller search of reduced.pml */
#endif
#ifndef CHECK_SOME_DISK
#define CHECK_SOME_DISK 1  /* 0: go on after someDiskHasCommitted has failed, to find a wrong leader */
#endif

/* ---- Rules of the code. Unless a rule is a number of disks, 0 switches it off. ---- */

#ifndef ONLY_REGISTERED_DISKS_COUNT
#define ONLY_REGISTERED_DISKS_COUNT 1  /* isElected, quorumValue */
#endif
#ifndef REGISTERED_IN_MAJORITY
#define REGISTERED_IN_MAJORITY (voters - voters/2)  /* the number of registered disks that these need */
#endif
#ifndef REGISTRATION_NEEDS_COMMIT
#define REGISTRATION_NEEDS_COMMIT 1  /* registeredDisk */
#endif
#ifndef FIRST_LEADER_VOTES
#define FIRST_LEADER_VOTES (voters < 3 -> voters : voters - voters/2 + 1)  /* bootstrapQuorum */
#endif
#ifndef VOTE_NAMES_DISK
#define VOTE_NAMES_DISK 1  /* handleVoteRequest: a vote is for the disk of the candidate, not for its name */
#endif
#ifndef ASK_ONLY_EXISTING_DISKS
#define ASK_ONLY_EXISTING_DISKS 1  /* requestVotes: a disk must be older than the election */
#endif
#ifndef CANDIDATE_CHECKS_OWN_DISK
#define CANDIDATE_CHECKS_OWN_DISK 1  /* isElected: the candidate's own disk must be registered too */
#endif
#ifndef LEADER_CHECKS_OWN_DISK
#define LEADER_CHECKS_OWN_DISK 1  /* updateRegistered: so must the leader's */
#endif
#ifndef NEW_DISK_RESETS_MATCH
#define NEW_DISK_RESETS_MATCH 1  /* replaceDisk: a new disk inherits no acknowledgements */
#endif
#ifndef COMMIT_INDEX_NEEDS_TERM
#define COMMIT_INDEX_NEEDS_TERM 1  /* handleVoteReply: the terms at the index of a vote must match */
#endif
#ifndef LEADER_COUNTS_ONLY_SAVED
#define LEADER_COUNTS_ONLY_SAVED 1  /* savedIndex */
#endif
#ifndef VOTERS_COMPARE_LOGS
#define VOTERS_COMPARE_LOGS 1  /* isUpToDate */
#endif
#ifndef COMMIT_ONLY_OWN_TERM
#define COMMIT_ONLY_OWN_TERM 1  /* maybeCommit */
#endif
#ifndef JOINT_PHASE
#define JOINT_PHASE 1  /* stepToward: a joint membership comes before the new voters */
#endif
#ifndef JOINT_NEEDS_COMMIT
#define JOINT_NEEDS_COMMIT 1  /* maybeCommit: the new voters follow only a committed one */
#endif
#ifndef JOINT_NEEDS_OLD_VOTERS
#define JOINT_NEEDS_OLD_VOTERS 1  /* checkQuorums */
#endif
#ifndef JOINT_NEEDS_NEW_VOTERS
#define JOINT_NEEDS_NEW_VOTERS 1  /* checkQuorums */
#endif
#ifndef JOINING_NEEDS_REGISTRATION
#define JOINING_NEEDS_REGISTRATION 1  /* isElected and quorumValue make no exception for a new voter */
#endif
#ifndef NEW_DISK_ELECTS_FIRST_LEADER
#define NEW_DISK_ELECTS_FIRST_LEADER 1  /* handleVoteRequest: a node without Config.Voters votes for an empty log */
#endif

/* ---- The rules of "Lost disks" in docs/guarantees.md. 0 lets the operator break one. ---- */

#ifndef RULE_1_WITHOUT_VOTERS
#define RULE_1_WITHOUT_VOTERS 1  /* a new disk starts without Config.Voters */
#endif
#ifndef RULE_2_CAUGHT_UP
#define RULE_2_CAUGHT_UP 1  /* it catches up before another voter loses its disk */
#endif
#ifndef RULE_2_READY
#define RULE_2_READY 1  /* 1: that means Node.Ready; 0: it has only copied the committed entries */
#endif
#ifndef RULE_3_STEPPED_DOWN
#define RULE_3_STEPPED_DOWN 1  /* with an even number of voters, former leaders step down before the next loss */
#endif
#ifndef RULE_3_AFTER_CHANGE
#define RULE_3_AFTER_CHANGE 1  /* also if that number has become odd since */
#endif
#ifndef RULE_4_NOT_REGISTERED
#define RULE_4_NOT_REGISTERED 1  /* a disk returns only if no committed registry has its successor, */
#endif
#ifndef RULE_4_NO_MAJORITY
#define RULE_4_NO_MAJORITY 1  /* the successor has completed no majority, */
#endif
#ifndef RULE_4_NO_LEADER
#define RULE_4_NO_LEADER 1  /* the leaders that it has answered have stepped down, */
#endif
#ifndef RULE_4_NO_CANDIDATE
#define RULE_4_NO_CANDIDATE 1  /* and the elections in which it has voted have ended */
#endif
#ifndef RULE_5_RESTART
#define RULE_5_RESTART 1  /* with five voters, no election outlasts a loss before the first commit */
#endif

#if LEADERS < 2 || (LEADERS > 4 && !defined(FOLLOW)) || LEADERS * ENTRIES_PER_LEADER > 30
#error LEADERS must be from 2 to 4, and LEADERS * ENTRIES_PER_LEADER at most 30
#endif
#if VOTERS < 1 || VOTERS > 7 || LOST_DISKS > 3 || (LOST_DISKS > VOTERS && !ONE_VOTER_LOSES_ALL)
#error VOTERS must be from 1 to 7, and LOST_DISKS at most 3 and at most VOTERS
#endif
#if (JOINING & LEAVING) || (JOINING | LEAVING) >> VOTERS
#error JOINING and LEAVING must be different nodes among the VOTERS
#endif
#if CONTESTED_TERM >= LEADERS - REDUCED
#error CONTESTED_TERM needs more LEADERS
#endif
#if DISKS_RETURN && (JOINING || LEAVING || REDUCED)
#error DISKS_RETURN does not work with JOINING, LEAVING or REDUCED
#endif
#if REDUCED && LOST_DISKS > 2
#error REDUCED allows at most 2 LOST_DISKS
#endif
