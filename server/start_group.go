package server

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/parley-go/parley/internal/machinehooks"
	"github.com/parley-go/parley/internal/raftguard"
	"github.com/parley-go/parley/internal/validate"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/wal"
)

// The sizes of a group from StartGroup.
const (
	groupSegmentSize     = 1 << 20
	groupSnapshotEntries = 10_000
	groupSnapshotBytes   = 8 << 20
	groupKeepEntries     = 1000
	groupKeepBytes       = 8 << 20
)

// StartGroup starts this node's part of an added group: a Raft group on Host other than "state" and "lease",
// such as a shard. It opens the log in Config.Dir, in a directory with the name of the group, and does not
// wait for other nodes. Call it again after each restart of the process.
//
// Set Group and StateMachine, and leave Storage empty. Group consists of up to 250 ASCII letters, digits,
// '-', '_' and '.', does not begin with a dot, and is neither "state" nor "lease", in upper or lower case.
// Voters are those of the group, not of the server. Without them, the node waits until it is added. Leave
// them out after the first start of the group, so that it cannot begin again while all its copies are down.
//
// The sizes suit many groups: the files of the log have 1 MiB, and KeepEntries is 1,000 by default, as far
// as these entries fit into 8 MiB. SnapshotEntries is 10,000 by default, and SnapshotBytes 8 MiB. Raise both
// if the state is much larger. Two kinds of state machines have the defaults of package raft instead, with
// which the log follows the size of the state: that of raft/table, and a raft.DurableStateMachine. For the
// latter, plan at least 72 MiB of memory for its log, or set SnapshotBytes.
//
// Closing the node closes its log, and so does closing the server. The files stay, and keep the group from
// beginning again on other nodes. To reuse the name for a new group, remove them on all nodes.
//
// The errors are ErrInvalid, raft.ErrClosed after Close, and those of wal.Open and raft.Host.Start. A call that
// fails removes the log if it has created it, unless a raft.DurableStateMachine may already depend on it.
//
// # When a group begins
//
// A node that has entries of the group continues with them. A node that has nothing, or only a backup, first
// catches up with the group "state", of which it must be a member. Then it asks the other members, and all
// servers that gossip shows. It helps to start the group unless one of them matches a row of this table.
// Status.NoLeaderReason names those servers and the remedy. "More" means committed entries, and also a
// backup if this node has nothing. A "new" disk may have replaced one that had the group.
//
//	The other server  Its last answer       This node waits     Remedy
//	runs              it has more           always              add this node to that group, without a backup
//	runs              it has a closed log   always              start the group there, or move that log away
//	runs              none since it joined  always              repair the network, or stop that server
//	is down           more or a closed log  if it has nothing   start it, or remove it and restart this node
//	is down           more or a closed log  if it has a backup  none: the wait ends 15 s after that answer
//	is a down member  none                  if its disk is new  start it, or remove it from "state"
func (s *Server) StartGroup(config raft.Config) (*raft.Node, error) {
	check := validate.New(ErrInvalid, "raft.Config")
	check.Field(isGroupName(config.Group), "Group", fmt.Sprintf("%q", config.Group), fmt.Sprintf(groupNameRule, raft.MaxGroup))
	check.Field(config.Storage == nil, "Storage", "set", "nil, because StartGroup opens the log")
	check.Field(config.StateMachine != nil, "StateMachine", "nil", "set")
	if err := check.Err(); err != nil {
		return nil, err
	}
	_, durable := config.StateMachine.(raft.DurableStateMachine)
	if !durable && !machinehooks.HasProportionalSnapshots(config.StateMachine) {
		config.SnapshotEntries = cmp.Or(config.SnapshotEntries, groupSnapshotEntries)
		config.SnapshotBytes = cmp.Or(config.SnapshotBytes, groupSnapshotBytes)
	}
	config.Logger = cmp.Or(config.Logger, s.config.Logger)
	log, err := s.logs.open(config.Group, wal.Config{SegmentSize: groupSegmentSize, DisableSnapshotCheck: durable})
	if err != nil {
		return nil, err
	}
	config.Storage = addedLog{Log: log.Log, group: config.Group, guard: s.added, close: log.close}
	node, err := s.Host.Start(config)
	if err != nil {
		s.logs.discard(config.Group, log, durable)
		return nil, fmt.Errorf("server: group %q: %w", config.Group, err)
	}
	return node, nil
}

const groupNameRule = `1 to %d letters, digits, '-', '_' or '.', without a dot at the start, and not "state" or "lease"`

// isGroupName reports whether a name is that of a directory in Config.Dir which an added group may use.
func isGroupName(name string) bool {
	const allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_."
	reserved := strings.EqualFold(name, "state") || strings.EqualFold(name, "lease") // some disks ignore the case
	return name != "" && len(name) <= raft.MaxGroup && name[0] != '.' && strings.Trim(name, allowed) == "" && !reserved
}

// An addedLog is the guardedLog of a group from StartGroup.
type addedLog struct {
	*wal.Log
	group string
	guard *addedGuard
	close func()
}

var (
	_ raftguard.AddedStorage          = addedLog{}
	_ raftguard.Wrapper[raft.Storage] = addedLog{}
)

// NewGroupObstacle returns why this node must not help to start the group, or "".
func (l addedLog) NewGroupObstacle() string { return l.guard.decide(l.group, false).reason }

// RestoreObstacle is like NewGroupObstacle, for a node that has only a backup.
func (l addedLog) RestoreObstacle() string { return l.guard.decide(l.group, true).reason }

// UnguardedLog returns the log from which the raft.Node loads its state.
func (l addedLog) UnguardedLog() raft.Storage { return l.Log }

// DefaultKeepLimits returns what the raft.Node keeps before a snapshot if Config.KeepEntries is 0.
func (addedLog) DefaultKeepLimits() (entries, bytes int) { return groupKeepEntries, groupKeepBytes }

// NodeClosed is called by the raft.Node when it no longer uses the log.
func (l addedLog) NodeClosed() { l.close() }
