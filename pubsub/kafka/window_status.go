package kafka

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/internal/consumer"
	"github.com/parley-go/parley/pubsub/internal/group"
)

// stuckAfter is how long something must make no progress before it counts as a problem.
const stuckAfter = 5 * time.Second

// status describes the assigned partitions.
func (w *window) status() pubsub.Status {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	leases := w.state.Status(w.clock(now))
	s := pubsub.Status{
		Leased: leases.Leased, Retrying: leases.Retrying, LastError: leases.LastError,
		DeadLetters: w.deadLetters, Dropped: w.droppedByPartitions,
	}
	unsettled := 0
	for _, p := range w.order {
		s.Dropped += p.dropped
		s.WindowFull = s.WindowFull || w.isStopped(p, now) || (len(p.ready) > 0 || p.canReach()) && !w.state.HasRoom(w.Window)
		unsettled += len(p.heads) + p.unreached()
		for _, r := range p.heads {
			noteOldest(&s, r)
		}
		if len(p.fetched) > 0 {
			noteOldest(&s, p.fetched[0])
		}
		for _, q := range p.keys {
			unsettled += w.noteKey(&s, q)
		}
	}
	s.Waiting = unsettled - s.Leased - s.Retrying
	return s
}

func noteOldest(s *pubsub.Status, r *record) {
	id := pubsub.Offset(r.id())
	if s.Oldest == 0 || cmp.Or(r.time.Compare(s.OldestTime), cmp.Compare(id, s.Oldest)) < 0 {
		s.Oldest, s.OldestTime = id, r.time.UTC()
	}
}

// noteKey adds a key to a status, and returns how many records wait behind its head.
func (w *window) noteKey(s *pubsub.Status, q *keyQueue) int {
	behind := len(q.records) - 1
	if behind <= 0 {
		return 0
	}
	if head := q.records[0]; head.hasFailed && !w.state.IsLeased(head.id()) {
		s.BlockedKeys++
	}
	if behind > s.HotKeyWaiting || behind == s.HotKeyWaiting && q.key < s.HotKey {
		s.HotKey, s.HotKeyWaiting = q.key, behind
	}
	return behind
}

// isStopped reports whether a partition is full and settles nothing. A busy one is often full,
// and the records of slow handlers can take its whole share.
func (w *window) isStopped(p *partition, now time.Time) bool {
	if now.Sub(p.movedAt) < stuckAfter {
		return false
	}
	if len(p.fetched) > 0 {
		return p.isFull() && !w.waitsForTurn(p, now)
	}
	if now.Sub(p.movedAt) < stallAfter { // many slow partitions pause at their shares
		return false
	}
	return len(p.ready) == 0 && p.size() >= w.share(p) && p.unread() < p.logEnd && (p.failedKeyBytes() > 0 || p.isMostlyWaiting())
}

// waitsForTurn reports whether a partition has heads that may run, while others make progress.
func (w *window) waitsForTurn(p *partition, now time.Time) bool {
	isMoving := func(other *partition) bool { return now.Sub(other.movedAt) < stuckAfter }
	return len(p.ready) > 0 && slices.ContainsFunc(w.order, isMoving)
}

// stoppedPartitions returns an error that names the first stopped partition and its limit, or nil.
func (w *window) stoppedPartitions() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	var stopped []*partition
	for _, p := range w.order {
		if w.isStopped(p, now) {
			stopped = append(stopped, p)
		}
	}
	if len(stopped) == 0 {
		return nil
	}
	p := stopped[0]
	limit := "Kafka uses its offsets again while earlier records are unsettled"
	switch {
	case len(p.fetched) == 0:
		limit = fmt.Sprintf("it has its share of the %d MiB for all partitions", w.budget>>20)
	case len(p.heads) >= maxHeads:
		limit = fmt.Sprintf("it has the limit of %d unfinished keys", maxHeads)
	case p.bytes >= maxUnsettledBytes:
		limit = fmt.Sprintf("it has the limit of %d MiB of unsettled records", maxUnsettledBytes>>20)
	}
	text := fmt.Sprintf("partition %d has stopped, because %s", p.id, limit)
	if len(stopped) > 1 {
		text += fmt.Sprintf(" (%d partitions have stopped)", len(stopped))
	}
	if cause := w.state.Status(w.clock(now)).LastError; cause != "" {
		text += "; the last error was: " + cause
	}
	return errors.New(text)
}

// noteOverdue notes whether all handlers of a request still run although their contexts have ended.
func (w *window) noteOverdue(now time.Time, q *consumer.Request) {
	if q.Room == 0 && q.Keep != 0 { // the request does not list the running handlers
		return
	}
	overdue := 0
	for _, report := range q.Reports {
		if report.Outcome == group.Overdue {
			overdue++
		}
	}
	if overdue < w.Concurrent {
		w.allOverdueSince = time.Time{}
	} else if w.allOverdueSince.IsZero() {
		w.allOverdueSince = now
	}
}

// stuckHandlers returns an error if all handlers have ignored their contexts for long, and otherwise nil.
func (w *window) stuckHandlers() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.allOverdueSince.IsZero() || time.Since(w.allOverdueSince) < stuckAfter {
		return nil
	}
	return fmt.Errorf("no handler is free, because all %d still run although their contexts have ended", w.Concurrent)
}

// stuckLetters returns an error if a dead letter has waited long for Kafka, and otherwise nil.
func (w *window) stuckLetters() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.letters) == 0 || time.Since(w.letters[0].since) < stuckAfter {
		return nil
	}
	return fmt.Errorf("dead letters and their keys wait, because topic %s does not acknowledge them", DeadLetterTopic(w.topic, w.Name))
}

// stuckOffsets returns an error if the client has long waited for the commit of a new partition.
func (w *window) stuckOffsets() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.expectedSince.IsZero() || time.Since(w.expectedSince) < stallAfter {
		return nil
	}
	return fmt.Errorf("cannot read the commits of group %s; an open transaction may hold them", w.Name)
}
