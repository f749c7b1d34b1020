/* The model of raft/core: its state, actions and invariants. search.pml tries all orders of the
 * actions, and follow.pml takes those of real runs. See docs/internals/raft-model.md.
 *
 * Read the files in this order:
 *
 *   state.pml            disks, ballots, and logs as sets of bits
 *   majorities.pml       which disks count
 *   elections.pml, replication.pml, disks.pml
 *                        the actions, each with a guard MAY_... and the functions of raft/core that it stands for
 *   invariants.pml       the four invariants
 *   search.pml, symmetry.pml, reduced.pml
 *                        the search, and two ways to make it smaller
 *   follow.pml           the check of recorded runs
 *
 * Promela looks like C, and uses its preprocessor. These parts differ:
 *
 *   if :: x -> ... :: y -> ... fi
 *                        Spin tries each branch whose condition is true, and waits if there is none.
 *                        So a plain if needs ":: else".
 *   do :: ... od         the same in a loop, until break
 *   (x -> y : z)         x ? y : z
 *   inline               a macro with statements, without a result or variables of its own
 *   d_step, atomic       one step, which no other process interrupts; a d_step takes the first true branch
 *   hidden               a variable that is no part of the state, so it must not carry a value into the next step
 */
#include "state.pml"
#include "majorities.pml"
#include "elections.pml"
#include "replication.pml"
#include "disks.pml"
#include "invariants.pml"
