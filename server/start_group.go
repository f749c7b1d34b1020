package server

import (
	"cmp"
	"fmt"
	"strings"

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
)

// StartGroup starts this node's part of a further Raft group on Host, such as a shard. It opens the log in
// Config.Dir, in a directory with the name of the group, and does not wait for other nodes. Call it again
// after each restart of the process.
//
// Set Group and StateMachine, and leave Storage empty. Group consists of up to 250 ASCII letters, digits,
// '-', '_' and '.', does not begin with a dot, and is neither "state" nor "lease", in upper or lower case.
// Voters are those of the group, not of the server. Without them, the node waits until it is added.
//
// The sizes suit many groups: the files of the log have 1 MiB, and KeepEntries is 1,000 by default. Unless
// the state machine is a raft.DurableStateMachine, SnapshotEntries is 10,000 by default, and SnapshotBytes
// 8 MiB. Raise both if the state is much larger.
//
// A node without data of the group, or with only a Backup, helps to start it only after the other running
// nodes have answered that they have none, or no newer data. This node must be a member of the group "state"
// for that. If it has joined that group with an empty disk, it also waits for members that are down, even
// after a restart, unless it has reached all members before this call. If a group is closed while it waits
// for its data, the next process must reach all members again. Status.NoLeaderReason says what it waits for.
//
// Closing the node closes its log, and so does closing the server. The files stay, and keep the group from
// beginning again on other nodes. To reuse the name for a new group, remove them on all nodes.
//
// The errors are ErrInvalid, raft.ErrClosed after Close, and those of wal.Open and raft.Host.Start.
func (s *Server) StartGroup(config raft.Config) (*raft.Node, error) {
	check := validate.New(ErrInvalid, "raft.Config")
	check.Field(isGroupName(config.Group), "Group", fmt.Sprintf("%q", config.Group), fmt.Sprintf(groupNameRule, raft.MaxGroup))
	check.Field(config.Storage == nil, "Storage", "set", "nil, because StartGroup opens the log")
	check.Field(config.StateMachine != nil, "StateMachine", "nil", "set")
	if err := check.Err(); err != nil {
		return nil, err
	}
	_, durable := config.StateMachine.(raft.DurableStateMachine)
	if !durable {
		config.SnapshotEntries = cmp.Or(config.SnapshotEntries, groupSnapshotEntries)
		config.SnapshotBytes = cmp.Or(config.SnapshotBytes, groupSnapshotBytes)
	}
	config.KeepEntries = cmp.Or(config.KeepEntries, groupKeepEntries)
	config.Logger = cmp.Or(config.Logger, s.config.Logger)
	log, closeLog, err := s.logs.open(config.Group, wal.Config{SegmentSize: groupSegmentSize, DisableSnapshotCheck: durable})
	if err != nil {
		return nil, err
	}
	config.Storage = addedLog{Log: log, group: config.Group, guard: s.added, close: closeLog}
	node, err := s.Host.Start(config)
	if err != nil {
		closeLog()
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

// NewGroupObstacle returns why this node must not help to start the group, or "".
func (l addedLog) NewGroupObstacle() string { return l.guard.obstacle(l.group) }

// RestoreObstacle is like NewGroupObstacle, for a node that has only a backup.
func (l addedLog) RestoreObstacle() string { return l.guard.restoreObstacle(l.group) }

// NodeClosed is called by the raft.Node when it no longer uses the log.
func (l addedLog) NodeClosed() { l.close() }
