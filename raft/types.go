package raft

import "github.com/parley-go/parley/raft/core"

// These types are defined in package raft/core. A Storage uses them.
type (
	// An Entry is one entry of the replicated log. See [core.Entry].
	Entry = core.Entry
	// An EntryKind says what an Entry contains. See [core.EntryKind].
	EntryKind = core.EntryKind
	// HardState is the state that a node must save before it answers a message. See [core.HardState].
	HardState = core.HardState
	// A Membership names the nodes of a group. See [core.Membership].
	Membership = core.Membership
	// State is everything that a Storage has saved. See [core.State].
	State = core.State
	// A Batch is what a Storage has to save in one step. See [core.Batch].
	Batch = core.Batch
	// SnapshotInfo describes a snapshot. See [core.SnapshotInfo].
	SnapshotInfo = core.SnapshotInfo
	// A Registry lists the disks whose votes and acknowledgements count toward a majority. See [core.Registry].
	Registry = core.Registry
	// A Disk is an entry of a Registry: a node and the id of its storage. See [core.Disk].
	Disk = core.Disk
)

// The kinds of entries.
const (
	EntryCommand    = core.EntryCommand    // a command for the state machine
	EntryNoop       = core.EntryNoop       // the first entry of a new leader
	EntryMembership = core.EntryMembership // a change of the membership
	EntrySession    = core.EntrySession    // a command of a session, or the start of one
	EntryDisks      = core.EntryDisks      // the disks that count, and the first membership
	EntryRecovery   = core.EntryRecovery   // the end of the log of a lost group: see Recover
)

// MaxMembers is the largest number of nodes in a Membership.
const MaxMembers = core.MaxMembers
