package raft

import (
	"fmt"
	"log/slog"
)

// A saver gives batches to the Storage, one at a time. Everything that arrives while a batch
// is being saved goes into the next one. Without work, its goroutine waits until the next tick
// and then ends, because a new goroutine for each batch would have to grow its stack. replica.mu
// guards all fields.
type saver struct {
	run     func() // replica.runSaver, stored so that starting it does not allocate
	running bool
	parked  bool      // the goroutine waits for wake
	wake    chan bool // true: there is work; false: end

	compaction backgroundWork
}

// unpark lets a waiting goroutine work or end, and reports whether there was one.
func (s *saver) unpark(work bool) bool {
	if !s.parked {
		return false
	}
	s.parked = false
	s.wake <- work
	return true
}

// startSaver starts the goroutine if there is something to save. The caller holds mu.
func (n *replica) startSaver() {
	s := &n.saver
	if !s.running && (n.core.HasBatch() || n.retention.compactTo > 0) {
		s.running = true
		if !s.unpark(true) {
			n.workers.Add(1)
			go s.run()
		}
	}
}

// runSaver saves until there is nothing left to save.
func (n *replica) runSaver() {
	defer n.workers.Done()
	returned := false
	defer func() {
		if !returned {
			n.failAfterGoexit("the storage")
		}
	}()
	wake := make(chan bool, 1)
	for {
		batch, hasBatch, compactTo := n.nextToSave(wake)
		if !hasBatch && compactTo == 0 && !<-wake {
			returned = true
			return
		}
		if hasBatch {
			n.finishSave(n.config.Storage.Save(batch))
		}
		if compactTo > 0 {
			n.finishCompaction(compactTo, n.config.Storage.Compact(compactTo))
		}
	}
}

// nextToSave returns the arguments for the next calls of Save and Compact. If there are
// none, the goroutine has to wait for wake.
func (n *replica) nextToSave(wake chan bool) (batch Batch, hasBatch bool, compactTo uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	s := &n.saver
	if n.closed || n.failure != nil || !n.core.HasBatch() && n.retention.compactTo == 0 {
		s.running, s.parked, s.wake = false, true, wake
		if n.checkRunning() != nil {
			s.unpark(false)
		}
		return Batch{}, false, 0
	}
	compactTo, n.retention.compactTo = n.retention.compactTo, 0
	if compactTo > 0 {
		s.compaction.begin(n.host.now())
	}
	batch, hasBatch = n.core.NextBatch()
	//lint:ignore SA1019 a Storage may still read it
	batch.Restart = batch.ResetTo
	return batch, hasBatch, compactTo
}

// finishSave tells the core that the batch is saved, or stops the node after an error.
func (n *replica) finishSave(err error) {
	now := n.lock()
	defer n.flushAndUnlock(now, nil)
	switch {
	case n.closed:
	case err != nil:
		n.fail(fmt.Errorf("raft: saving: %w", err))
	default:
		n.core.Saved(now)
		n.stats.Saves++
	}
}

// finishCompaction records the result of Storage.Compact. The node continues after an error.
func (n *replica) finishCompaction(index uint64, err error) {
	now := n.lock()
	defer n.mu.Unlock()
	if err != nil {
		n.log.add(slog.LevelWarn, "the storage could not compact the log", slog.Uint64("index", index), slog.Any("error", err))
		err = fmt.Errorf("compacting the log: %w", err)
	}
	n.saver.compaction.finish(now, n.config.Election, err)
}
