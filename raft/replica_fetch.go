package raft

import (
	"errors"
	"fmt"
	"io"
	"log/slog"

	"github.com/parley-go/parley/raft/core"
	"github.com/parley-go/parley/raft/internal/peer"
	"github.com/parley-go/parley/raft/internal/snapshot"
)

// fetchState is about the snapshots that a node copies. replica.mu guards all fields.
type fetchState struct {
	fetching   bool
	lastError  error  // of the last copy
	lastWanted uint64 // the index of that snapshot
}

// startFetch starts to copy the snapshot that the leader offers. The caller holds mu.
func (n *replica) startFetch() {
	if n.core.Role() == core.Leader {
		n.core.OfferedSnapshot = SnapshotInfo{}
		return
	}
	n.snapshots.fetching = true
	f := &snapshot.Fetch{
		Info: n.core.OfferedSnapshot, Source: n.target(n.core.Leader()), Requests: &n.requests,
		Heartbeat: n.config.Heartbeat, Election: n.config.Election, Now: n.host.now,
		Local: n.stateForFetch,
	}
	n.workers.Go(func() {
		err := fmt.Errorf("%w: the storage ended the goroutine that called it", snapshot.ErrSave) // if fetch never returns
		defer func() { n.finishFetch(f, err) }()
		err = n.fetch(f)
	})
}

// stateForFetch returns what a running snapshot.Fetch needs to know.
func (n *replica) stateForFetch() snapshot.LocalState {
	n.mu.Lock()
	defer n.mu.Unlock()
	c := n.core
	return snapshot.LocalState{Leader: c.Leader(), Commit: c.CommitIndex(), Offered: c.OfferedSnapshot.Index, Err: n.unavailable()}
}

// finishFetch passes the snapshot to the applier, or logs the error. If the storage could
// not save the snapshot, the node stops, because it cannot continue without it.
func (n *replica) finishFetch(f *snapshot.Fetch, err error) {
	now := n.lock()
	defer n.flushAndUnlock(now, nil)
	n.snapshots.fetching, n.snapshots.lastError = false, nil
	switch {
	case n.closed:
	case errors.Is(err, snapshot.ErrSave):
		n.fail(err)
	case err != nil:
		level := slog.LevelInfo
		if !errors.Is(err, snapshot.ErrNotNeeded) {
			level = slog.LevelWarn
			n.snapshots.lastError, n.snapshots.lastWanted = err, f.Info.Index
		}
		n.log.add(level, "snapshot not copied", slog.String("from", f.Source.Node), slog.Uint64("index", f.Info.Index), slog.Any("error", err))
		n.core.SnapshotFailed(now)
	default:
		n.stats.Fetched++
		n.snapshots.fetching = true // until installSnapshot
		n.applier.toRestore = &f.Info
	}
}

var errInSnapshot = errors.New("raft: the entry is part of a snapshot from the leader")

// installSnapshot restores the state machine from a snapshot that was copied from the
// leader. The applier calls it between two batches.
func (n *replica) installSnapshot(info SnapshotInfo) {
	err := n.machine.restore(info)
	now := n.lock()
	defer n.flushAndUnlock(now, nil)
	n.applier.toRestore, n.snapshots.fetching = nil, false
	if n.closed {
		return
	}
	if err != nil {
		n.fail(fmt.Errorf("raft: restoring a snapshot from the leader: %w", err))
		return
	}
	n.core.SnapshotInstalled(now, info)
	n.unapplied, n.unappliedIndex = 0, info.Index
	n.log.add(slog.LevelInfo, "snapshot restored", slog.Uint64("index", info.Index))
	for _, w := range n.waiters.TakeProposed(info.Index, info.Term, nil) {
		if w.Index > info.Index {
			w.Finish(nil, errReplaced)
		} else {
			w.Finish(nil, peer.Uncertain(errInSnapshot))
		}
	}
	n.setApplied(info.Index)
}

// fetch copies and commits a snapshot.
func (n *replica) fetch(f *snapshot.Fetch) error {
	var w SnapshotWriter
	defer func() {
		if w != nil {
			_ = w.Abort() // does nothing after Commit
		}
	}()
	err := f.Copy(n.requestContext, &n.host.fetches, func() (io.Writer, error) {
		created, err := n.config.Storage.CreateSnapshot(f.Info)
		if err == nil {
			w = created
		}
		return created, err
	})
	if err != nil {
		return err
	}
	now := n.lock()
	needed := !n.closed && n.core.BeginInstall(now, f.Info)
	n.flushAndUnlock(now, nil)
	if !needed {
		return snapshot.ErrNotNeeded
	}
	if err := w.Commit(); err != nil {
		return fmt.Errorf("%w: %w", snapshot.ErrSave, err)
	}
	return nil
}

// maxServedPieces is the number of pieces that a host reads for other nodes at the
// same time: 30 MiB. Further requests get ErrOverloaded.
const maxServedPieces = 512

// handlePieceRequest returns a piece of a snapshot to a follower.
func (n *replica) handlePieceRequest(from string, q peer.PieceRequest) ([]byte, error) {
	served := &n.host.servedPieces
	defer served.Add(-1)
	if served.Add(1) > maxServedPieces {
		return nil, fmt.Errorf("%w: %d pieces of snapshots are being read", ErrOverloaded, maxServedPieces)
	}
	return n.server.Piece(n.host.now(), q, func(index uint64) {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.retention.hold(n.host.now(), from, index)
	})
}
