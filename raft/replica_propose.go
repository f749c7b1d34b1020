package raft

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"time"

	"github.com/parley-go/parley/internal/contexterror"
	"github.com/parley-go/parley/raft/core"
	"github.com/parley-go/parley/raft/internal/peer"
	"github.com/parley-go/parley/raft/internal/waiters"
)

// proposeLocally proposes an entry on this node, which should be the leader.
func (n *replica) proposeLocally(ctx context.Context, kind EntryKind, data []byte) ([]byte, error) {
	if err := n.config.checkEntry(kind, data); err != nil {
		return nil, peer.Refused(err)
	}
	w := n.waiters.New()
	added, first := n.queue.add(kind, data, w, n.config.MaxUncommitted)
	if !added {
		w.Recycle()
		n.addOne(&n.stats.Overloaded)
		return nil, fmt.Errorf("%w: %w: the commands in the queue have reached MaxUncommitted", ErrDropped, ErrOverloaded)
	}
	if first {
		n.proposeQueued()
	}
	switch w.Wait(ctx) {
	case waiters.Queued:
		return nil, peer.Dropped(contexterror.Of(ctx))
	case waiters.InLog:
		return nil, peer.Uncertain(n.explainWait(ctx, "the command is in the log of the leader, but not applied yet"))
	}
	result, err := w.Result, w.Err
	w.Recycle()
	return result, err
}

// proposeQueued proposes everything in the queue. It yields the processor first, so that
// other callers can add their commands.
func (n *replica) proposeQueued() {
	runtime.Gosched()
	n.mu.Lock()
	batch := n.queue.take()
	now := n.host.now() // after take, because a lease must still be valid when the last read has arrived
	err := n.unavailable()
	if len(batch.reads) > 0 {
		n.startReads(now, batch.reads, err)
	}
	if len(batch.waiters) > 0 {
		n.proposeBatch(now, &batch, err)
	}
	n.queue.recycle(batch)
	n.flushAndUnlock(now, nil)
}

// errNotFounded delays commands until the id of the group is committed. A node gives up its log
// for that of another group as long as it does not know that, so it has to be saved with the
// first command.
var errNotFounded = fmt.Errorf("%w: the first entry of the group is not committed yet", ErrDropped)

// proposeBatch proposes the commands of a batch, except for those that exceed the limits
// or whose callers have given up. If unavailable is not nil, all callers get this error.
// The caller holds mu.
func (n *replica) proposeBatch(now time.Duration, batch *proposalBatch, unavailable error) {
	entries, waiters := batch.entries, batch.waiters
	kept, size := 0, 0
	for i, w := range waiters {
		more := entries[i].Size()
		switch {
		case unavailable != nil:
			w.Finish(nil, peer.Dropped(unavailable))
			continue
		case n.core.Role() == core.Leader && !n.published.founded:
			w.Finish(nil, errNotFounded)
			continue
		case n.core.Role() == core.Leader && n.isOverloaded(size, more) && !n.replaceSlowLeader(now):
			n.stats.Overloaded++
			w.Finish(nil, peer.Dropped(ErrOverloaded))
			continue
		case !w.MarkInLog():
			w.Recycle()
			continue
		}
		entries[kept], waiters[kept] = entries[i], w
		kept++
		size += more
	}
	if kept == 0 {
		return
	}
	first, err := n.core.Propose(now, entries[:kept])
	switch {
	case err == nil:
		n.uncommitted += size
		n.stats.Proposed += uint64(kept)
		n.waiters.AddProposed(n.core.Term(), first, waiters[:kept])
		return
	case errors.Is(err, ErrNotLeader):
		err = peer.ErrLeaderChanged
	default:
		err = peer.Dropped(err)
	}
	for _, w := range waiters[:kept] {
		w.Finish(nil, err)
	}
}

// isOverloaded reports whether a command would exceed the limits. batchSize is the size
// of the commands before it in its batch. If nothing else is waiting, a single command is
// always accepted.
func (n *replica) isOverloaded(batchSize, commandSize int) bool {
	waiting := n.uncommitted + batchSize
	return n.unapplied > n.config.MaxUnapplied || waiting > 0 && waiting+commandSize > n.config.MaxUncommitted
}
