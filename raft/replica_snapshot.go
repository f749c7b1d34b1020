package raft

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"

	"github.com/parley-go/parley/internal/contexterror"
	"github.com/parley-go/parley/raft/internal/snapshot"
)

// takeSnapshot calls StateMachine.Snapshot, and starts a goroutine that writes the
// snapshot. It does nothing if the previous one is still being written. The applier calls
// it between two batches.
func (n *replica) takeSnapshot() {
	a := &n.applier
	n.mu.Lock()
	busy := a.writingSnapshot || n.closed
	info := n.core.SnapshotInfo(a.index)
	var callers []chan error
	if !busy {
		a.writingSnapshot = true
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
	n.applier.writingSnapshot = false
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
