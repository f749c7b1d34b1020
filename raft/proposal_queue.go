package raft

import (
	"bytes"
	"sync"

	"github.com/parley-go/parley/raft/core"
	"github.com/parley-go/parley/raft/internal/peer"
	"github.com/parley-go/parley/raft/internal/waiters"
)

// A proposalQueue collects commands and reads. While it is not empty, exactly one caller is on its
// way to take: the one that found it empty. That caller waits for the lock of the replica, and then
// proposes everything that is queued. So many concurrent callers share one write and one message.
type proposalQueue struct {
	mu        sync.Mutex
	slab      peer.Slab
	next      proposalBatch
	bytes     int  // size of the entries in next
	proposing bool // a caller is about to call take

	spare proposalBatch // an empty one to use again; guarded by replica.mu
}

// A proposalBatch has one waiter for each entry.
type proposalBatch struct {
	entries []Entry
	waiters []*waiters.Waiter
	reads   []*waiters.Waiter
}

// reset empties the batch, and keeps its memory unless it is large.
func (b *proposalBatch) reset() {
	if cap(b.entries) > maxKeptEntries {
		*b = proposalBatch{}
	}
	clear(b.entries)
	clear(b.waiters)
	clear(b.reads)
	b.entries, b.waiters, b.reads = b.entries[:0], b.waiters[:0], b.reads[:0]
}

// add adds a command to the queue, unless the queue would exceed limit bytes. If first is true,
// the caller has to call take.
func (q *proposalQueue) add(kind EntryKind, data []byte, w *waiters.Waiter, limit int) (added, first bool) {
	size := core.EntryOverhead + len(data)
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.bytes > 0 && q.bytes+size > limit {
		return false, false
	}
	q.next.entries = append(q.next.entries, Entry{Kind: kind, Data: q.slab.Copy(data)})
	q.next.waiters = append(q.next.waiters, w)
	q.bytes += size
	first = !q.proposing
	q.proposing = true
	return true, first
}

// addRead adds a read to the queue. If first is true, the caller has to call take.
func (q *proposalQueue) addRead(w *waiters.Waiter) (first bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.next.reads = append(q.next.reads, w)
	first = !q.proposing
	q.proposing = true
	return first
}

// take empties the queue. The caller holds replica.mu.
func (q *proposalQueue) take() proposalBatch {
	q.mu.Lock()
	defer q.mu.Unlock()
	taken := q.next
	q.next, q.spare = q.spare, proposalBatch{}
	q.bytes, q.proposing = 0, false
	return taken
}

// separate is called if commands of a batch were refused. It gives the accepted ones and all later
// ones new memory, because they would keep the refused ones alive until the log is compacted.
func (q *proposalQueue) separate(accepted []Entry) {
	for i := range accepted {
		accepted[i].Data = bytes.Clone(accepted[i].Data)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.slab = nil
}

// recycle keeps the memory of a batch from take for a later one. The caller holds replica.mu.
func (q *proposalQueue) recycle(batch proposalBatch) {
	batch.reset()
	q.spare = batch
}
