package raft

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"time"

	"github.com/parley-go/parley/raft/core"
)

// A firstSnapshotWait delays a membership change until the only voter has a snapshot. Its state
// machine may have data from before the first start, which is in no entry. After a snapshot, entry 1
// is gone, so every new node copies the snapshot.
//
// The change goes on if the snapshot fails or hangs, because most state machines begin empty and
// need no snapshot. While the snapshot makes progress, only the context ends the wait.
type firstSnapshotWait struct {
	next      Membership
	idleLimit time.Duration // for a snapshot without progress
	began     time.Duration
}

// A firstSnapshot is the request of a firstSnapshotWait to the applier. Unless the log or a caller
// needs that snapshot too, it is optional: its failure is no failure of the node.
type firstSnapshot struct {
	due      bool
	failure  error // is kept for the next wait, because the wait that has asked may have ended
	failedAt time.Duration
}

var errEmptySnapshot = errors.New("it has written nothing")

// trySnapshot calls the Snapshot method of a machine for an optional snapshot. That method may be a
// stub, if the program never needs a snapshot. So a panic becomes an error, and so does a snapshot
// without data, which must not replace the log. The meter counts what write writes.
func trySnapshot(machine StateMachine, meter *progressMeter) (write func(io.Writer) error, err error) {
	defer recoverAsError(&err)
	writeState, err := machine.Snapshot()
	return func(w io.Writer) (err error) {
		defer recoverAsError(&err)
		err = withBuffer(writeState)(w)
		if err == nil && meter.written.Load() == 0 {
			return errEmptySnapshot
		}
		return err
	}, err
}

// recoverAsError stores a panic in err. It must be deferred.
func recoverAsError(err *error) {
	if cause := recover(); cause != nil {
		*err = fmt.Errorf("panic: %v", cause)
	}
}

// waitForFirstSnapshot returns nil when the change to a membership may begin. If ctx ends before,
// the snapshot goes on, and the next call waits for the same one.
func (r *replica) waitForFirstSnapshot(ctx context.Context, next Membership) error {
	w := firstSnapshotWait{next: next, idleLimit: minBackgroundStall, began: r.host.now()}
	if deadline, ok := ctx.Deadline(); ok {
		w.idleLimit = min(w.idleLimit, time.Until(deadline)/2) // leaves time for the change
	}
	w.idleLimit = max(w.idleLimit, stallTimeout*r.config.Election)
	err := r.poll(ctx, "the snapshot for the new nodes is not complete", func(view) bool { return r.advanceFirstSnapshot(&w) })
	if err != nil {
		return fmt.Errorf("%w: %w", err, core.ErrNotReady)
	}
	return nil
}

// advanceFirstSnapshot asks for the snapshot if that is necessary, and reports whether the wait is over.
func (r *replica) advanceFirstSnapshot(w *firstSnapshotWait) (done bool) {
	now := r.lock()
	defer r.flushAndUnlock(now, nil)
	if !r.needsFirstSnapshot(w.next) {
		return true
	}
	work, meter := &r.applier.snapshot, &r.background.snapshot
	if r.core.CommitIndex() == 0 {
		w.began = now // the change itself has to wait for the first entry
	}
	idle, limit := now-w.began, w.idleLimit
	if work.running {
		idle = meter.idleTime(now)
		limit += time.Duration(meter.written.Load()/slowDiskRate) * time.Second // to sync these bytes
	}
	first := &r.applier.first
	if now-first.failedAt > minBackgroundStall {
		first.failure = nil // its cause may have gone
	}
	cause := cmp.Or(work.failure, first.failure)
	first.failure = nil
	if errors.Is(cause, errEmptySnapshot) {
		return true // the machine has no data for the new nodes
	}
	if cause == nil && idle >= limit {
		cause = fmt.Errorf("it has made no progress for %v", idle.Round(time.Millisecond))
	}
	if cause != nil {
		r.log.add(slog.LevelWarn, "nodes are added without a snapshot, so they lack any data from before the first start", slog.Any("error", cause))
		return true
	}
	if !work.running && r.applier.index > 0 {
		first.due = true
	}
	return false
}

// needsFirstSnapshot reports whether this node is the only voter, and would send its log from entry 1
// to a node that a membership adds. The caller holds mu.
func (r *replica) needsFirstSnapshot(next Membership) bool {
	c := r.core
	if r.config.DisableSnapshots || c.Role() != core.Leader || c.FirstIndex() > 1 || r.stats.Snapshots > 0 {
		return false
	}
	present := c.Membership()
	added := slices.DeleteFunc(slices.Concat(next.Voters, next.Learners), present.Contains)
	return len(added) > 0 && len(present.Voters) == 1
}
