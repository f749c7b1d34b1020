package raft

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"time"

	"github.com/parley-go/parley/internal/draw"
	"github.com/parley-go/parley/raft/core"
	"github.com/parley-go/parley/raft/internal/peer"
	"github.com/parley-go/parley/raft/internal/sessions"
	"github.com/parley-go/parley/raft/internal/snapshot"
)

// newReplica loads the saved state, and restores the state machine.
func newReplica(host *Host, config Config) (*replica, error) {
	state, err := config.Storage.Load()
	if err != nil {
		return nil, fmt.Errorf("raft: loading: %w", err)
	}
	isNew := isEmpty(state)
	if isNew {
		if err := config.checkFirstStart(); err != nil {
			return nil, err
		}
	}
	if config.JoinIfNotVoter && !config.isFirstMember() {
		config.Voters, config.Learners, config.Backup = nil, nil, nil
	}
	durable, err := loadDurableState(config.StateMachine, &state)
	if err != nil {
		return nil, err
	}
	state.Hard.Commit = max(state.Hard.Commit, durable.applied)
	disk, err := identify(config.Storage, config.Group, config.Transport.Local())
	if err != nil {
		return nil, err
	}
	if isNew && config.Backup != nil {
		if state.Snapshot, err = config.restoreBackup(); err != nil {
			return nil, fmt.Errorf("raft: restoring Config.Backup: %w", err)
		}
	}
	n := &replica{
		host: host, config: config, name: config.Transport.Local(), heapIndex: -1,
		nextTick: math.MaxInt64,
	}
	n.requestContext, n.cancelRequests = context.WithCancel(context.Background())
	n.requests = peer.Requester{
		Transport: config.Transport, Group: config.Group, Closed: n.requestContext,
		Incarnation: draw.Key(config.Seed^uint64(time.Now().UnixNano()), "raft incarnation", n.name),
	}
	n.machine.durable, n.applier.index = durable, state.Snapshot.Index
	n.log = logQueue{logger: config.Logger, node: n.name, group: config.Group, workers: &n.workers}
	n.watchdog = watchdog{limit: stallTimeout * config.Election, log: &n.log}
	n.machine.config = &n.config
	n.server = snapshot.Server{
		OpenNewest:   func() (snapshot.Reader, error) { return config.Storage.OpenSnapshot() },
		OnUnreadable: n.replaceUnreadableSnapshot,
		Workers:      &n.workers,
	}
	n.saver.run, n.applier.run = n.runSaver, n.runApplier
	n.machine.sessions = sessions.NewTable(MaxSessions)
	if state.Snapshot.Index > 0 {
		if err := n.machine.restore(state.Snapshot); err != nil {
			return nil, fmt.Errorf("raft: restoring the snapshot at index %d: %w", state.Snapshot.Index, err)
		}
	}
	if n.core, err = core.New(config.coreConfig(disk), state, host.now()); err != nil {
		return nil, err
	}
	if err := durable.checkLog(n.core.LastIndex()); err != nil { // the core may have dropped entries
		return nil, err
	}
	if err := n.replay(durable.applied); err != nil {
		return nil, err
	}
	if e := recoveryEntry(n.core); e != nil {
		if state.Snapshot, err = n.finishRecovery(e); err != nil {
			return nil, fmt.Errorf("raft: first start after Recover: %w", err)
		}
		if n.core, err = core.New(config.coreConfig(disk), state, host.now()); err != nil {
			return nil, err
		}
	}
	n.retention = retention{core: n.core, config: &n.config, log: &n.log}
	n.unappliedIndex, n.savedCommitIndex = n.applier.index, n.applier.index
	if !isNew && config.Backup != nil {
		n.log.add(slog.LevelWarn, "Config.Backup is ignored, because the storage is not empty")
	}
	if isNew && !n.core.Membership().Contains(n.name) {
		n.log.add(slog.LevelInfo, "not a member of any group yet, waiting for Reconfigure")
	}
	return n, nil
}

// isEmpty reports whether nothing was ever saved.
func isEmpty(s State) bool {
	return s.Hard == (HardState{}) && s.Snapshot.Index == 0 && len(s.Entries) == 0
}

// start lets the replica run, once its host can deliver messages to it.
func (n *replica) start() {
	now := n.lock()
	n.flushAndUnlock(now, nil)
}

// replay applies the log up to an index while the node starts.
func (n *replica) replay(last uint64) error {
	for a := &n.applier; a.index < last; {
		entries := n.core.Entries(a.index+1, last, maxApplyBytes)
		if err := n.machine.applyBatch(entries); err != nil {
			return err
		}
		n.machine.countTowardSnapshot(entries)
		a.index += uint64(len(entries))
	}
	return nil
}

// finishRecovery applies the log of the old group, and saves the snapshot that the entry
// of Recover describes. The new group begins with this snapshot, so its nodes never see
// the memberships and disks of the old one.
func (n *replica) finishRecovery(e *Entry) (info SnapshotInfo, err error) {
	if err := info.UnmarshalBinary(e.Data); err != nil {
		return info, err
	}
	if err := n.replay(e.Index - 1); err != nil {
		return info, err
	}
	write, err := n.config.StateMachine.Snapshot()
	if err != nil {
		return info, fmt.Errorf("the state machine: %w", err)
	}
	if err := n.machine.writeSnapshot(n.requestContext, info, n.machine.sessions.Append(nil), write); err != nil {
		return info, err
	}
	if err := n.machine.durable.checkpoint(info.Index); err != nil {
		return info, err
	}
	n.applier.index = info.Index
	n.machine.resetSnapshotCount()
	n.log.add(slog.LevelWarn, "recovered as a new group", slog.Uint64("last", e.Index-1), slog.Any("voters", info.Membership.Voters))
	return info, nil
}
