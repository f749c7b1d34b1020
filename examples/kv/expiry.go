package main

// How keys expire in -mode cp.
//
// Only a committed entry removes a key, so an expired key never returns. The log has a clock of its
// own, which is the highest Time of its entries. Between two entries, each node estimates that time
// with its monotonic clock, and it puts its estimate into each entry that it proposes. Estimates
// differ, for example after a restart, so an entry can make the time jump. The rule has three parts:
//
//  1. Limit. An estimate stops maxLead ahead of the log. While a key has a time to live (TTL), the
//     nodes add the time to an idle log, so that their estimates keep running.
//  2. Margin. The proposer adds maxLead to each TTL.
//  3. Timer. Each node starts a timer for the TTL when it applies a key. The key is due when the
//     timer has ended and only the margin is left. The next command on that key first commits its
//     deletion, so clients normally do not see the margin.
//
// No key expires early, if the monotonic clocks run at the right speed. Say that a key commits at
// the time L of the log. No estimate and no entry in flight is then above L + maxLead. The highest
// estimate advances no faster than real time, so it needs the whole TTL to reach L + maxLead + TTL.
// A timer starts after the client has sent its command, and opWatch keeps a deletion from removing
// a key that was renewed in the meantime. EXAT and PXAT become a TTL by the wall clock of the node
// that receives them. Keys that v0.8.0 or an earlier version has stored can expire early.
//
// Keys expire late by the length of an outage without a leader, by about 1 s after a restart, after
// a snapshot or if a lagging node writes to them, and by the time that each commit takes beyond 0.4 s.
// The first command on a key that expired in the last second takes an extra commit.

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/parley-go/parley/raft"
)

// maxLead is the limit and the margin, in milliseconds. All nodes must have the same value.
const maxLead = 1000

// maxTimerLag is how long commands wait for the timer of another node, in milliseconds.
const maxTimerLag = 100

// stateVersion is raft.Config.Version. GroupVersion reports it, so it must never fall.
const stateVersion = 1

// now returns the estimated time of the log. It never goes back.
func (m *stateMachine) now() time.Time {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return time.UnixMilli(m.estimateLocked())
}

func (m *stateMachine) estimateLocked() int64 {
	if m.logTime == 0 {
		return 1 // the node may be behind, and a wall clock would make the log jump
	}
	return min(m.estimate+time.Since(m.estimatedAt).Milliseconds(), m.logTime+maxLead)
}

// setLogTime leaves an estimate alone that is ahead and running. If it began again at each entry, it
// would lose the time of each commit.
func (m *stateMachine) setLogTime(t int64) {
	if m.logTime == 0 {
		m.started = time.Now()
	}
	estimate := m.estimateLocked()
	hasStopped := m.logTime == 0 || estimate == m.logTime+maxLead
	if t > estimate || hasStopped {
		m.estimate, m.estimatedAt = max(t, estimate), time.Now()
	}
	m.logTime = t
}

// needsTime reports whether the estimate will soon stop, and whether an item waits for it.
func (m *stateMachine) needsTime() (stopsSoon, hasTTLs bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.estimateLocked() >= m.logTime+maxLead/2, m.expiring > 0
}

// newEntry returns the entry for some updates. It changes their Expires to times of the log, and
// adds the margin.
func (m *stateMachine) newEntry(updates []update) logEntry {
	now := m.now().UnixMilli()
	for i := range updates {
		switch u := &updates[i]; {
		case u.Expires == 0:
		case u.Delta > 0:
			u.Expires = now + u.Delta + maxLead
		default:
			u.Expires = now // the client has named a time in the past
		}
	}
	return logEntry{Time: now, Updates: updates}
}

// newTimer returns item.timer after an update that has set a time of expiry.
func (m *stateMachine) newTimer(u update, old int64) int64 {
	timer := time.Since(m.started).Milliseconds() + u.Delta
	switch {
	case u.Delta <= 0: // an entry that v0.8.0 or an earlier release has stored has no TTL and no margin
		return 0
	case u.Condition != ifExpiresEarlier:
		return timer
	case old == 0:
		return 0
	default: // after a jump of the time, EXPIRE GT can accept a shorter TTL
		return max(timer, old)
	}
}

// keptTimer returns item.timer after an update that has kept the time of expiry. A node that writes
// a key long after it was due has no timer for it, or a late one. Its writes can make every deletion
// fail, so the key then lives through its margin, and no command waits for it.
func (m *stateMachine) keptTimer(it *item, proposedAt int64) int64 {
	now := m.momentLocked()
	ago := now.estimate - proposedAt + maxTimerLag
	if it.isDue(moment{estimate: now.estimate - ago, uptime: now.uptime - ago}) {
		return 0
	}
	return it.timer
}

// A moment is a reading of the two clocks that decide whether an item is due, in milliseconds.
type moment struct {
	estimate int64
	uptime   int64 // since stateMachine.started
}

func (m *stateMachine) momentLocked() moment {
	if m.expiring == 0 {
		return moment{} // no item can be due
	}
	return moment{estimate: m.estimateLocked(), uptime: time.Since(m.started).Milliseconds()}
}

// isDue reports whether an item has had its TTL. It reports false for nil.
func (it *item) isDue(at moment) bool {
	if it == nil || it.Expires == 0 {
		return false
	}
	left := it.Expires - at.estimate
	return left <= 0 || left <= maxLead && it.timer != 0 && it.timer < at.uptime
}

// dueKeys are keys that were due at one moment, although the log still had them.
type dueKeys struct {
	keys [][]byte
	at   moment
}

// check adds a key if its item is due.
func (d *dueKeys) check(key []byte, it *item) {
	if it.isDue(d.at) {
		d.keys = append(d.keys, key)
	}
}

// findDue checks the keys of some updates.
func (m *stateMachine) findDue(updates []update) (due dueKeys) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if m.expiring == 0 {
		return due
	}
	due.at = m.momentLocked()
	for i := range updates {
		due.check(updates[i].Key, m.item(updates[i].Key))
	}
	return due
}

// deletion returns an entry that removes those keys that are still due, unless they change before it
// commits. It returns nil if there is none.
func (m *stateMachine) deletion(due dueKeys) []byte {
	m.mu.RLock()
	defer m.mu.RUnlock()
	entry, found := logEntry{Time: m.estimateLocked()}, map[string]bool{}
	for _, key := range due.keys {
		it := m.item(key)
		if !it.isDue(due.at) || found[string(key)] {
			continue
		}
		found[string(key)] = true
		if it.Expires > entry.Time { // otherwise the time of the entry removes it
			entry.Updates = append(entry.Updates, update{Operation: opWatch, Key: key, Index: it.Index}, update{Operation: opDelete, Key: key})
		}
	}
	if len(found) == 0 {
		return nil
	}
	return entry.encode()
}

// An expirer proposes the entries that make keys expire.
type expirer struct {
	node  *raft.Node
	state *stateMachine
}

// deleteDue returns when each key is removed, is renewed or has lost its timer on this node.
func (e *expirer) deleteDue(ctx context.Context, due dueKeys) error {
	for keys := range slices.Chunk(due.keys, maxBatchUpdates) {
		for {
			entry := e.state.deletion(dueKeys{keys, due.at})
			if entry == nil {
				break
			}
			if _, err := e.node.Propose(ctx, entry); err != nil && !errors.Is(err, raft.ErrUncertain) {
				return err
			}
			if err := e.node.Barrier(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// advanceTime adds the time to an idle log while a key has a TTL.
func (e *expirer) advanceTime(ctx context.Context) {
	if stopsSoon, hasTTLs := e.state.needsTime(); stopsSoon && hasTTLs {
		_, _ = e.node.Propose(ctx, e.state.newEntry(nil).encode()) // the next call tries again
	}
}

// repeat calls step until ctx ends, with a timeout of a second and a pause after each call.
func repeat(ctx context.Context, pause time.Duration, step func(context.Context)) {
	for ctx.Err() == nil {
		limited, cancel := context.WithTimeout(ctx, time.Second)
		step(limited)
		cancel()
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
	}
}
