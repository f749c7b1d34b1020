/* The change of members in package quorum, for one key and one write. docs/internals/quorum-model.md
 * says what the model shows, and what it leaves out.
 *
 * There are up to three epochs. The second change either replaces the first one, or follows it.
 *
 *   view   0        1        2          3        4        5          6
 *   phase  stable   copying  switching  stable   copying  switching  stable
 *   epoch  0        0 to 1   0 to 1     1        x to 2   x to 2     2
 *
 * x is 0 if the second change replaces the first one, and otherwise 1. A set of nodes has one bit for each. */
#include "settings.pml"

#define NEVER 7 /* later than every view */
#define count(s)  (((s)&1) + ((s)>>1&1) + ((s)>>2&1) + ((s)>>3&1) + ((s)>>4&1))
#define min(a, b) ((a) < (b) -> (a) : (b))
#define max(a, b) ((a) > (b) -> (a) : (b))

byte top, x;            /* the last view that was chosen, and the old epoch of the second change */
byte view[5];           /* of each node */
byte got[5] = NEVER;    /* the view in which the node has stored the value */
byte recovered[3];      /* by epoch: the owners that count */
byte blank[3];          /* by epoch: those that lacked the value when they began to count */
byte asking, answers;   /* the view and the answers of the write */
bool acknowledged;      /* also by a node that is not lost */
bool onBothSides;       /* by an old and a new owner that are not lost */

/* These follow from one view, and are no part of the state. */
hidden byte old, new, from, to, side, rest, need, all, here, lacked, has, i, v;

/* The invariants. Spin reports the name of the one that fails. */
hidden byte readsFindTheWrite, newOwnersHaveTheWrite;

#define owners(e)     (e == 0 -> OWNERS_0 : (e == 1 -> OWNERS_1 : OWNERS_2))
#define overlap(n)    max(n - W + 1, n / 2 + 1) /* placement.Settings.Overlap */
#define isStable(v)   (v % 3 == 0)
#define isCopying(v)  (v % 3 == 1)

inline describe(v) {
	new = (v + 2) / 3; old = (isStable(v) -> new : (v < 3 -> 0 : x));
	from = owners(old); to = owners(new);
	side = (isCopying(v) -> old : new); /* placement.Membership.ReadSide */
	here = 0; lacked = 0; has = 0;
	for (i : 0 .. 4) {
		here = here | (view[i] >= v) << i;    /* has been in the view */
		lacked = lacked | (got[i] >= v) << i; /* lacked the value when it entered the view */
		has = has | (got[i] != NEVER) << i
	}
}

/* core.State.ownersOf: which owners of an epoch a rule can use, and how many it needs. */
inline needed(e, skipsLost) {
	all = owners(e); rest = all & ~(skipsLost -> LOST : 0);
	need = count((OVERLAP_COUNTS_LOST -> all : rest));
	need = (CHANGE_NEEDS_OVERLAP -> overlap(need) : need / 2 + 1);
	need = min(need, count(rest))
}

/* core.State.copiesOf. Each copy may be as old as the entry of its source into the view.
 * onOld: the node recovers for the old epoch of the second change. skipsLost: it has heard of Epoch.Lost. */
#define suffices(s, r) (count((s) & (r) & rest) >= need || ((s) & rest) == rest)
inline recover(n, onOld, skipsLost) {
	d_step {
		view[n] > 0 && (OWNERS_1 & ~recovered[1] | OWNERS_2 & ~recovered[2]) & 1 << n && (LOST || !skipsLost) && (view[n] > 3 || !onOld);
		describe(view[n]);
		side = (onOld -> old : side); new = (onOld -> old : new);
		needed(side, skipsLost && !isStable(view[n]));
		if
		:: owners(new) & ~recovered[new] & 1 << n && suffices(here, recovered[side]) ->
			if
			:: got[n] == NEVER && suffices(here & lacked, blank[side]) -> blank[new] = blank[new] | 1 << n
			:: else -> got[n] = min(got[n], view[n])
			fi;
			recovered[new] = recovered[new] | 1 << n;
			printf("%c recovers for epoch %d in view %d; has the value: %d\n", 'a' + n, new, view[n], got[n] != NEVER)
		:: else
		fi
	}
}

/* tally.countedOwners and tally.countHolders */
#define countedNew(v) (isCopying(v) -> to : recovered[new])
#define isQuorum(s, v) (count(s & recovered[old]) >= W && count(s & countedNew(v)) >= W)
/* The exception is the known fault: with a W of 1, a node is lost after it has copied its keys. */
#define isPromised (acknowledged && (onBothSides || W > 1 || !(recovered[1] & LOST) || !EXCEPT_KNOWN_FAULT))

/* The write is sent in one view. Attempts in other views, hints and repair would only add copies. */
inline store(n) {
	d_step {
		!acknowledged && view[n] == asking && !(answers & 1 << n);
		describe(asking);
		if
		:: (recovered[old] | countedNew(asking)) & 1 << n ->
			got[n] = min(got[n], asking); answers = answers | 1 << n;
			printf("%c stores the value in view %d\n", 'a' + n, asking);
			if
			:: isQuorum(answers, asking) && answers & ~LOST ->
				onBothSides = answers & from & ~LOST && answers & to & ~LOST;
				acknowledged = true; asking = 0; answers = 0; printf("the write is acknowledged\n")
			:: else
			fi
		:: else
		fi
	}
}

/* Cover and Fence: in no view can Store.readRecord succeed with owners that lack the value. */
inline read() {
	d_step {
		isPromised;
		for (v : 0 .. top) {
			describe(v);
			rest = 0;
			for (i : 0 .. 4) { rest = rest | (view[i] == v && got[i] == NEVER) << i };
			readsFindTheWrite = !(isQuorum(rest, v) && count(rest & recovered[side]) >= overlap(count(owners(side))));
			if
			:: !readsFindTheWrite -> printf("a read in view %d misses the write\n", v)
			:: else
			fi;
			assert(readsFindTheWrite)
		};
		skip
	}
}

/* The vote is one step, so each view has one successor. */
inline advance(skipsLost) {
	d_step {
		LOST || !skipsLost;
		describe(top);
		if
		:: isCopying(top) -> /* core.State.newOwnersHaveRecovered */
			rest = to & ~(!SWITCH_NEEDS_LOST && skipsLost -> LOST : 0);
			need = max(W, overlap(count(to)));
			top = top + (count(recovered[new] & rest) >= min(need, count(rest)))
		:: top % 3 == 2 -> /* core.State.oldOwnersHaveSwitched */
			needed(old, skipsLost);
			top = top + (count(here & rest) >= need || !FENCE)
		:: else -> /* core.State.IsChangeComplete: when Reconfigure returns, W owners have the write. */
			newOwnersHaveTheWrite = !isPromised || count(recovered[new]) < max(W, count(to) / 2 + 1) || count(has & to) >= W;
			assert(newOwnersHaveTheWrite)
		fi;
		printf("the last view is %d\n", top)
	}
}

#define steps(n) \
	:: d_step { view[n] < top && (OWNERS_0 | OWNERS_1 | OWNERS_2) & 1 << n -> view[n] = (view[n] == 1 && top > 3 && x == 0 -> 4 : view[n] + 1); printf("%c enters view %d\n", 'a' + n, view[n]) } \
	:: store(n) \
	:: recover(n, false, false) :: recover(n, false, true) :: recover(n, true, false) :: recover(n, true, true)

/* A search that holds is worth something only if the last change ends with a write that the invariants
 * cover. The tests look for the words "reached the goal". */
c_code { int reachedGoal; }

init {
	d_step { recovered[0] = OWNERS_0; blank[0] = OWNERS_0 };
	select (asking : 0 .. 6);
	do
	steps(0)
	steps(1)
	steps(2)
	steps(3)
	steps(4)
	:: read()
	:: d_step { top == 0 -> top = 1; printf("epoch 1 is chosen\n") }
	:: d_step { OWNERS_2 && (top == 1 || top == 3) -> x = (top == 3); top = 4; printf("epoch 2 is chosen, after epoch %d\n", x) }
	:: advance(false)
	:: advance(true)
	:: d_step { isPromised && top == (OWNERS_2 -> 6 : 3) -> c_code { if (!reachedGoal) { reachedGoal = 1; puts("reached the goal"); } } }
	od
}
