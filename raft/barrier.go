package raft

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/parley-go/parley/raft/core"
)

// Barrier waits until this node has applied everything that was committed when Barrier
// was called. Reads from the local state machine after that are linearizable. It works on
// every node, also on a learner. Concurrent calls share one round of messages.
//
// Barrier waits if there is no leader. The errors are ErrClosed, ErrFailed, ErrRemoved,
// and that of ctx, with the reason for the wait.
func (n *Node) Barrier(ctx context.Context) error {
	if !n.handover.enter() {
		return ErrClosed
	}
	defer n.handover.leave()
	for timeouts := 0; ; {
		index, term, err := n.readIndex(ctx, timeouts)
		if errors.Is(err, errTimeout) {
			timeouts++
		}
		if err == nil {
			if err = n.waitApplied(ctx, index, term); err != errLeaderChanged {
				return err
			}
		}
		if errors.Is(err, ErrClosed) || errors.Is(err, ErrFailed) {
			return err
		}
		if err := n.waitToRetry(ctx, err); err != nil {
			return err
		}
	}
}

// readIndex returns an index from which reads are linearizable, and the term of the
// leader that has confirmed it. timeouts is the number of earlier attempts without an answer.
func (n *Node) readIndex(ctx context.Context, timeouts int) (index, term uint64, err error) {
	if ctx.Err() != nil {
		return 0, 0, n.explainWait(ctx, "the read has not begun")
	}
	if n.isLeader.Load() {
		return n.readIndexAsLeader(ctx)
	}
	leader, err := n.findLeader(ctx)
	if err != nil {
		return 0, 0, err
	}
	if leader.node == n.name {
		return 0, 0, errLeaderChanged
	}
	n.addOne(&n.stats.Forwarded)
	return leader.reads.readIndex(ctx, n, leader, timeouts)
}

// commitIndexInTerm returns the commit index if this node is the leader of the term, and
// 0 otherwise.
func (n *Node) commitIndexInTerm(term uint64) uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.core.Role() != core.Leader || n.core.Term() != term {
		return 0
	}
	return n.core.CommitIndex()
}

func (n *Node) readIndexAsLeader(ctx context.Context) (index, term uint64, err error) {
	w := n.newWaiter()
	n.queue.addRead(n, w)
	if w.wait(ctx) != waiterDone {
		return 0, 0, n.explainWait(ctx, "no majority has confirmed the leader yet")
	}
	index, term, err = w.index, w.term, w.err
	w.recycle()
	return index, term, err
}

// startReads asks the core for one read index for all waiters. If err is not nil, they
// get this error. The caller holds mu.
func (n *Node) startReads(now time.Duration, waiters []*waiter, err error) {
	n.lastReadID++
	if err == nil {
		if err = n.core.ReadIndex(now, n.lastReadID); errors.Is(err, ErrNotLeader) {
			err = errLeaderChanged
		}
	}
	if err != nil {
		for _, w := range waiters {
			w.finish(nil, err)
		}
		return
	}
	n.stats.Reads += uint64(len(waiters))
	n.readWaiters[n.lastReadID] = slices.Clone(waiters)
}

// finishReads returns the answers of the core to the waiters. The caller holds mu.
func (n *Node) finishReads() {
	c := n.core
	var err error
	if c.Role() != core.Leader {
		err = errLeaderChanged // the answers belong to a term that has ended since
	}
	for _, r := range c.Reads {
		for _, w := range n.readWaiters[r.ID] {
			w.index, w.term = r.Index, c.Term()
			w.finish(nil, err)
		}
		delete(n.readWaiters, r.ID)
	}
	for _, id := range c.LostReads {
		for _, w := range n.readWaiters[id] {
			w.finish(nil, errLeaderChanged)
		}
		delete(n.readWaiters, id)
	}
	c.Reads, c.LostReads = c.Reads[:0], c.LostReads[:0]
}

// An appliedWaiter is a caller that waits until an index is applied. term is that of the
// leader that has named the index.
type appliedWaiter struct {
	index, term uint64
	done        chan error
}

// waitApplied waits until the entry at an index is applied. It returns errLeaderChanged if
// the term ends before that entry is committed. The log of the next leader may be shorter,
// and may not reach the index for a long time.
func (n *Node) waitApplied(ctx context.Context, index, term uint64) error {
	n.mu.Lock()
	if err := n.unavailable(); err != nil || n.applier.index >= index {
		n.mu.Unlock()
		return err
	}
	done := make(chan error, 1)
	n.appliedWaiters = append(n.appliedWaiters, appliedWaiter{index, term, done})
	n.failStaleWaiters()
	n.mu.Unlock()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	n.mu.Lock()
	n.appliedWaiters = slices.DeleteFunc(n.appliedWaiters, func(w appliedWaiter) bool { return w.done == done })
	waitingFor := fmt.Sprintf("the node needs entry %d; it has received %d and applied %d", index, n.core.LastIndex(), n.applier.index)
	n.mu.Unlock()
	return n.explainWait(ctx, waitingFor)
}

// failStaleWaiters returns errLeaderChanged to callers whose index is still uncommitted
// when the term ends or this node is removed. The caller holds mu.
func (n *Node) failStaleWaiters() {
	c := n.core
	n.appliedWaiters = slices.DeleteFunc(n.appliedWaiters, func(w appliedWaiter) bool {
		stale := w.index > c.CommitIndex() && (w.term < c.Term() || n.published.removed)
		if stale {
			w.done <- errLeaderChanged
		}
		return stale
	})
}

// notifyAppliedWaiters wakes up the callers whose index is applied. The caller holds mu.
func (n *Node) notifyAppliedWaiters() {
	n.appliedWaiters = slices.DeleteFunc(n.appliedWaiters, func(w appliedWaiter) bool {
		applied := w.index <= n.applier.index
		if applied {
			w.done <- nil
		}
		return applied
	})
}
