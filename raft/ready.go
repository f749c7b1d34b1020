package raft

import (
	"context"
	"sync/atomic"
)

// Ready waits until the node has caught up with its group for the first time since its
// start: it has saved and applied the log, it receives new entries as they are committed, and
// its disk counts for majorities. In a rolling restart, wait for Ready before you stop the next
// node. Once Ready has succeeded, it always returns at once, even if the node falls behind.
// CheckReady tells whether the group works at present. The errors are those of Barrier.
func (n *Node) Ready(ctx context.Context) error {
	for {
		n.mu.Lock()
		err := n.unavailable()
		n.mu.Unlock()
		if err != nil || n.readiness.ready.Load() {
			return err
		}
		if err := n.readiness.measure(ctx); err != nil {
			return err
		}
	}
}

// CheckReady is for a readiness probe, such as an lb.Dependency. It returns nil if Ready does,
// and if a majority confirms a leader now and this node has applied what is committed. Otherwise it
// waits until ctx ends, but for at most two election timeouts, and returns the reason. It does not
// wait if the node already knows that voters are missing. The errors are those of Barrier.
func (n *Node) CheckReady(ctx context.Context) error {
	limit := 2 * n.config.Election
	n.mu.Lock()
	if n.noLeaderReason() != "" {
		limit = 0
	}
	n.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if err := n.Ready(ctx); err != nil {
		return err
	}
	return n.Barrier(ctx)
}

// CheckReady calls Node.CheckReady for all groups at the same time. The errors name their groups.
func (h *Host) CheckReady(ctx context.Context) error {
	if h.isClosed() {
		return ErrClosed
	}
	return h.eachNode(func(n *Node) error { return n.CheckReady(ctx) })
}

// readiness finds out whether a node has caught up.
type readiness struct {
	node  *Node
	ready atomic.Bool
}

// measure catches up once, and sets ready unless the node has fallen behind in the meantime.
func (r *readiness) measure(ctx context.Context) error {
	n := r.node
	began := n.host.now()
	if err := n.Barrier(ctx); err != nil {
		return err
	}
	applied := n.Status().Applied
	if err := n.poll(ctx, "the storage has not saved the log yet", func() bool { return n.core.SavedIndex() >= applied }); err != nil {
		return err
	}
	if n.host.now()-began > n.config.Election && !r.receivesNewEntries(ctx) {
		if ctx.Err() != nil {
			return n.explainWait(ctx, "the node is still catching up")
		}
		return nil
	}
	n.mu.Lock()
	registered := n.core.Registered()
	n.mu.Unlock()
	if registered {
		r.ready.Store(true)
	} else if n.waitForChange(ctx) != nil {
		return n.explainWait(ctx, "the disk of the node does not count yet")
	}
	return nil
}

// receivesNewEntries reports whether the entries that are committed now arrive within an election
// timeout. If so, it waits until they are applied, which may take longer.
func (r *readiness) receivesNewEntries(ctx context.Context) bool {
	n := r.node
	index, term, err := n.readIndex(ctx, 2)
	if err != nil {
		return false
	}
	limited, cancel := context.WithTimeout(ctx, n.config.Election)
	defer cancel()
	return n.poll(limited, "", func() bool { return n.core.LastIndex() >= index }) == nil && n.waitApplied(ctx, index, term) == nil
}
