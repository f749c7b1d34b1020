package raft

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/parley-go/parley/internal/contexterror"
	"github.com/parley-go/parley/raft/internal/snapshot"
)

// takeSnapshot calls StateMachine.Snapshot, and starts a goroutine that writes the
// snapshot. It does nothing if the previous one is still being written. The applier calls
// it between two batches.
func (n *replica) takeSnapshot() {
	a := &n.applier
	now := n.lock()
	busy := a.snapshot.running || n.closed
	info := n.core.SnapshotInfo(a.index)
	var callers []chan error
	if !busy {
		a.snapshot.begin(now)
		a.snapshotDue = false
		callers, a.snapshotCallers = a.snapshotCallers, nil
		n.workers.Add(1)
	}
	n.mu.Unlock()
	if busy {
		return
	}
	n.machine.resetSnapshotCount()
	started := false
	defer func() {
		if !started { // StateMachine.Snapshot has panicked or called runtime.Goexit
			n.finishSnapshot(info, errors.New("raft: the state machine returned no snapshot"), callers)
			n.workers.Done()
		}
	}()
	write, err := n.config.StateMachine.Snapshot()
	table := n.machine.sessions.Append(nil)
	started = true
	go func() {
		defer n.workers.Done()
		defer func() { n.finishSnapshot(info, err, callers) }()
		if err == nil {
			err = errors.New("raft: the state machine ended the goroutine that writes the snapshot")
			err = n.machine.writeSnapshot(n.requestContext, info, table, write)
		}
	}()
}

// finishSnapshot logs the result of a snapshot, and returns it to the callers of
// Node.Snapshot. If there is no error, it removes old entries from the log.
func (n *replica) finishSnapshot(info SnapshotInfo, err error, callers []chan error) {
	now := n.lock()
	defer n.flushAndUnlock(now, nil)
	work, failure := &n.applier.snapshot, err
	if n.closed || n.config.DisableSnapshots && work.failure == nil {
		failure = nil // only the callers have wanted this snapshot, and they get the error
	}
	work.finish(now, n.config.Election, failure)
	for _, c := range callers {
		c <- err
	}
	switch {
	case n.closed || n.failure != nil:
	case err != nil:
		n.log.add(slog.LevelWarn, "snapshot failed", slog.Uint64("index", info.Index), slog.Any("error", err))
	default:
		n.stats.Snapshots++
		n.log.add(slog.LevelInfo, "snapshot taken", slog.Uint64("index", info.Index))
		n.core.SnapshotSaved(info)
		n.retention.snapshotTaken(now, info.Index, n.machine.snapshotSize.Load())
		if n.machine.durable.machine != nil {
			n.applier.checkpointDue = info.Index
		}
	}
}

// replaceUnreadableSnapshot makes the node take a new snapshot, because it cannot read the one
// that it has opened for a follower. Otherwise that follower could never catch up.
func (n *replica) replaceUnreadableSnapshot(opened time.Duration, cause error) {
	now := n.lock()
	defer n.flushAndUnlock(now, nil)
	if n.checkRunning() != nil || n.applier.index == 0 {
		return
	}
	isNew := n.applier.snapshot.invalidate(opened, cause)
	if isNew {
		n.log.add(slog.LevelWarn, "the snapshot cannot be read, so the node takes a new one", slog.Any("error", cause))
	}
	n.repeatFailedWork(now)
}

// repeatFailedWork asks for a snapshot or a compaction if the last one has failed, and the pause
// after it has ended. The caller holds mu.
func (n *replica) repeatFailedWork(now time.Duration) {
	if n.applier.snapshot.isDue(now) {
		n.applier.snapshotDue = true
	}
	if n.saver.compaction.isDue(now) && n.failure == nil {
		n.retention.compactAgain()
	}
}

// snapshotFailure returns Status.SnapshotFailure. The caller holds mu.
func (n *replica) snapshotFailure() error {
	return cmp.Or(n.applier.snapshot.failure, n.saver.compaction.failure)
}

// snapshotNow asks the applier for a snapshot, and waits until it is saved.
func (n *replica) snapshotNow(ctx context.Context) error {
	if ctx.Err() != nil {
		return contexterror.Of(ctx)
	}
	done := make(chan error, 1)
	now := n.lock()
	a := &n.applier
	err := n.checkRunning()
	if err == nil && a.index == 0 {
		err = fmt.Errorf("%w: the node has not applied any entry yet", ErrNoSnapshot)
	}
	if err == nil {
		a.snapshotCallers = append(a.snapshotCallers, done)
	}
	n.flushAndUnlock(now, nil)
	if err != nil {
		return err
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return n.explainWait(ctx, "the snapshot is not complete")
	}
}

// copySnapshot writes the newest snapshot to w, in the format of a backup.
func (n *replica) copySnapshot(ctx context.Context, w io.Writer) error {
	n.mu.Lock()
	if err := n.checkRunning(); err != nil {
		n.mu.Unlock()
		return err
	}
	n.workers.Add(1) // Close waits, because the Storage may be closed after it
	n.mu.Unlock()
	defer n.workers.Done()
	r, err := n.config.Storage.OpenSnapshot()
	if err != nil {
		return err
	}
	defer r.Close()
	if _, err := w.Write(snapshot.AppendBackupHeader(nil, r.Info(), r.Size())); err != nil {
		return err
	}
	_, err = io.Copy(w, &backupReader{closed: n.requestContext, ctx: ctx, r: io.NewSectionReader(r, 0, r.Size())})
	return err
}

// A backupReader returns an error once ctx ends or the node closes.
type backupReader struct {
	closed context.Context // ends when the node closes
	ctx    context.Context
	r      io.Reader
}

func (b *backupReader) Read(p []byte) (int, error) {
	switch {
	case b.ctx.Err() != nil:
		return 0, contexterror.Of(b.ctx)
	case b.closed.Err() != nil:
		return 0, ErrClosed
	}
	return b.r.Read(p)
}
