/* The model of raft/core: its state, actions and invariants. search.pml tries all orders of the
 * actions, and follow.pml takes those of real runs. See docs/internals/raft-model.md. */
#include "state.pml"
#include "majorities.pml"
#include "elections.pml"
#include "replication.pml"
#include "disks.pml"
#include "invariants.pml"
