/* The settings of the model of a change of members. The defaults are the code as it is.
 * The tests write the settings of a search into chosen.pml, and refuse a name that is not below. */
#include "chosen.pml"

/* The nodes. A set of nodes is a sum, such as A+B+C. */
#define A 1
#define B 2
#define C 4
#define D 8
#define E 16

/* ---- Bounds ---- */

/* The owners of the key in each epoch. A key has fewer than N owners if the epoch has fewer nodes. */
#ifndef OWNERS_0
#define OWNERS_0 (A+B+C)
#endif
#ifndef OWNERS_1
#define OWNERS_1 (A+B+D)
#endif
#ifndef OWNERS_2
#define OWNERS_2 0  /* 0: there is no second change */
#endif
#ifndef W
#define W 2
#endif
#ifndef LOST
#define LOST 0  /* Epoch.Lost of the last change */
#endif

/* ---- Rules, which 0 switches off ---- */

/* placement.Settings.Overlap: the copy and the fence need N-W+1 old owners, if that is more than a majority. */
#ifndef CHANGE_NEEDS_OVERLAP
#define CHANGE_NEEDS_OVERLAP 1
#endif
/* core.State.ownersOf: that number is computed from all owners, including the lost ones. */
#ifndef OVERLAP_COUNTS_LOST
#define OVERLAP_COUNTS_LOST 1
#endif
/* core.State.newOwnersHaveRecovered: the switch skips no lost new owner. */
#ifndef SWITCH_NEEDS_LOST
#define SWITCH_NEEDS_LOST 1
#endif
/* core.State.oldOwnersHaveSwitched: a change ends only when enough old owners know of the switch. */
#ifndef FENCE
#define FENCE 1
#endif

/* The invariants leave out the writes of "Siblings with a W of 1" in docs/known-faults.md. */
#ifndef EXCEPT_KNOWN_FAULT
#define EXCEPT_KNOWN_FAULT 1
#endif
