package raft

import (
	"fmt"
	"log/slog"
	"time"

	"github.com/parley-go/parley/raft/core"
)

// stallTimeout is the number of election timeouts for which work may wait for the Storage or
// the StateMachine before the node reports it.
const stallTimeout = 3

// A watchdog notices that the Storage or the StateMachine hangs or does not keep up. It
// logs a warning, and a leader hands over to a voter that has done the same work. So work that
// is slow on all nodes changes no leader. Node.mu guards all fields.
type watchdog struct {
	node        *Node
	storage     backlog // in calls of Save
	machine     backlog // in indexes
	warned      bool
	handingOver bool
}

// A backlog measures how long work has been waiting, from samples of two counters.
type backlog struct {
	mark  uint64 // was due at the time since
	since time.Duration
	age   time.Duration // for which mark has been waiting
}

func (b *backlog) observe(now time.Duration, done, due uint64) {
	if done >= min(b.mark, due) {
		b.mark, b.since = due, now
	}
	b.age = now - b.since
}

// tick takes the samples. The node calls it at least once in two election timeouts.
func (w *watchdog) tick(now time.Duration) {
	n := w.node
	if n.failure != nil {
		return
	}
	saves, index := n.stats.Saves, n.applier.limit(n.core)
	if n.saver.running {
		saves++
	}
	if s := n.applier.toRestore; s != nil {
		index = s.Index
	}
	w.storage.observe(now, n.stats.Saves, saves)
	w.machine.observe(now, n.applier.index, index)
	reason := w.stallReason()
	switch {
	case reason != "" && !w.warned:
		n.log(slog.LevelWarn, "the node is stalled", slog.String("reason", reason))
	case reason == "" && w.warned:
		n.log(slog.LevelInfo, "the node makes progress again")
	}
	w.warned = reason != ""
	if w.warned && n.core.Role() == core.Leader && !w.handingOver {
		w.handingOver = true
		applied := uint64(0) // the transfer itself waits until the voter has saved the log
		if w.machine.age >= stallTimeout*n.config.Election {
			applied = w.machine.mark
		}
		n.workers.Go(func() { w.handOver(applied, reason) })
	}
}

// handOver gives the leadership to a voter that has applied an index.
func (w *watchdog) handOver(applied uint64, reason string) {
	n := w.node
	err := n.handover.transferToFirst(n.requestContext, func(r nodeReport) bool {
		return r.level == 0 || r.flags == 0 && r.applied >= applied
	})
	if err != nil {
		_ = sleep(n.requestContext, n.config.Election) // ends early with Close
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	w.handingOver = false
	if err == nil {
		n.log(slog.LevelWarn, "another node takes over", slog.String("reason", reason))
	}
}

// stallReason returns what has waited for too long, or an empty string.
func (w *watchdog) stallReason() string {
	n := w.node
	switch limit := stallTimeout * n.config.Election; {
	case w.storage.age >= limit:
		return fmt.Sprintf("a call of the storage has not returned for %v", w.storage.age.Round(time.Millisecond))
	case w.machine.age < limit:
		return ""
	case n.applier.toRestore != nil:
		return fmt.Sprintf("a snapshot has waited %v for the state machine", w.machine.age.Round(time.Millisecond))
	}
	return fmt.Sprintf("entry %d has waited %v for the state machine", w.machine.mark, w.machine.age.Round(time.Millisecond))
}

// behindReason returns Status.BehindReason.
func (w *watchdog) behindReason() string {
	n := w.node
	silence := n.host.now() - n.core.LastContact()
	switch reason := w.stallReason(); {
	case n.closed || n.failure != nil:
		return ""
	case reason != "":
		return reason
	case n.applier.toRestore != nil:
		return "the state machine is restoring a snapshot"
	case n.snapshots.lastError != nil && n.core.CommitIndex() < n.snapshots.lastWanted:
		return fmt.Sprintf("the node needs a snapshot, and the last attempt to copy it has failed: %v", n.snapshots.lastError)
	case n.snapshots.fetching:
		return "the node is copying a snapshot"
	case n.core.Role() == core.Follower && n.core.Leader() != "" && silence > n.config.Election:
		return fmt.Sprintf("leader %q has sent nothing for %v", n.core.Leader(), silence.Round(time.Millisecond))
	}
	return ""
}
