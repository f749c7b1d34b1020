package main

import (
	"context"
	"runtime"
	"sync"
)

// A batcher puts the updates of commands that arrive at the same time into one log entry.
// The node then forwards one entry to the leader instead of many.
type batcher struct {
	propose func(ctx context.Context, updates []update) ([]result, error)

	mu    sync.Mutex
	open  *batch    // accepts more updates; nil if there is none
	spare sync.Pool // of *batchMemory
}

// batchMemory has room for the updates of a batch. propose must keep no reference to it.
type batchMemory [maxBatchUpdates]update

type batch struct {
	updates []update      // in a batchMemory, until done
	done    chan struct{} // closed when results and err are set
	results []result
	err     error
}

const (
	maxBatchUpdates = 64
	maxBatchedBytes = 1 << 10 // of one update
)

// canBatch reports whether an update has the same result together with others as alone,
// and cannot make the entry or its results too large.
func canBatch(u update) bool {
	return u.Operation != opWatch && !u.ReturnOld && len(u.Key)+len(u.Value)+len(u.Expected) <= maxBatchedBytes
}

// update applies the updates of one command. The first command of a batch proposes it, with
// its own context. That is good enough, because all commands have the same timeout.
func (q *batcher) update(ctx context.Context, updates []update) ([]result, error) {
	if len(updates) != 1 || !canBatch(updates[0]) || ctx.Err() != nil {
		return q.propose(ctx, updates)
	}
	b, i := q.add(updates[0])
	if i == 0 {
		runtime.Gosched() // so that other commands can join
		q.seal(b)
		b.results, b.err = q.propose(ctx, b.updates)
		close(b.done)
		clear(b.updates)
		q.spare.Put((*batchMemory)(b.updates[:maxBatchUpdates]))
	}
	<-b.done
	if b.err != nil {
		return nil, b.err
	}
	return b.results[i : i+1 : i+1], nil
}

// add returns the batch of an update, and its position there.
func (q *batcher) add(u update) (b *batch, position int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.open == nil || len(q.open.updates) == maxBatchUpdates {
		memory, ok := q.spare.Get().(*batchMemory)
		if !ok {
			memory = new(batchMemory)
		}
		q.open = &batch{updates: memory[:0], done: make(chan struct{})}
	}
	q.open.updates = append(q.open.updates, u)
	return q.open, len(q.open.updates) - 1
}

// seal makes sure that no more updates are added to a batch.
func (q *batcher) seal(b *batch) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.open == b {
		q.open = nil
	}
}
