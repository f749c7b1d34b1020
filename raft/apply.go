package raft

import (
	"fmt"
	"sync/atomic"

	"github.com/parley-go/parley/raft/core"
	"github.com/parley-go/parley/raft/internal/sessions"
)

// maxApplyBytes is the size of the entries that the node applies in one batch.
const maxApplyBytes = 1 << 20

// An applier gives committed entries to the state machine, in batches. It has a goroutine
// while there are entries to apply.
type applier struct {
	run func() // Node.runApplier, stored so that starting it does not allocate

	durable      durableState
	snapshotSize atomic.Int64 // of the snapshot that was last written or restored

	// Guarded by Node.mu. Only the goroutine writes index.
	running         bool
	index           uint64        // of the last applied entry
	toRestore       *SnapshotInfo // a snapshot from the leader that replaces the state; nil if none
	writingSnapshot bool
	snapshotCallers []chan error // callers of Node.Snapshot that wait for the next snapshot

	// Used only by the goroutine.
	sessions *sessions.Table
	entries  int   // applied since the last snapshot
	bytes    int64 // their size

	// The present batch.
	commands       []Command
	applied        int             // the state machine has applied commands[:applied]
	sessionResults []sessionResult // results to store in sessions
	results        []entryResult   // one for each entry
	waiters        []*waiter       // for entries of the batch
	notified       int             // waiters[:notified] have their results
}

// An entryResult is the result of an entry. If command is not negative, commands[command] has
// the result.
type entryResult struct {
	command int
	data    []byte
	err     error
}

// A sessionResult says that the result of commands[command] belongs to a session.
type sessionResult struct {
	command int
	session uint64
	seq     uint64
}

// limit returns the last entry that may be applied. A state on disk must not get ahead of the
// saved log, because a restart rebuilds the sessions from the log.
func (a *applier) limit(c *core.Core) uint64 {
	if a.durable.machine != nil {
		return min(c.CommitIndex(), c.SavedIndex())
	}
	return c.CommitIndex()
}

// startApplier starts the goroutine if there is something to apply. The caller holds mu.
func (n *Node) startApplier() {
	a := &n.applier
	if !a.running && n.failure == nil && (a.limit(n.core) > a.index || a.toRestore != nil || a.durable.due > 0 || a.mustTakeSnapshot()) {
		a.running = true
		n.workers.Add(1)
		go a.run()
	}
}

// runApplier applies entries until there are none.
func (n *Node) runApplier() {
	defer n.workers.Done()
	returned := false
	defer func() {
		if !returned {
			n.failAfterGoexit("the state machine")
			n.notifyWaiters(nil, ErrFailed)
		}
	}()
	for {
		work := n.nextToApply()
		entries := work.entries
		switch {
		case work.checkpoint > 0:
			if err := n.applier.durable.checkpoint(work.checkpoint); err != nil {
				n.recordApplied(nil, err)
			}
			continue
		case work.restore != nil:
			n.installSnapshot(*work.restore)
			continue
		case work.snapshot:
			n.takeSnapshot()
			continue
		case len(entries) == 0:
			returned = true
			return
		}
		err := n.applyBatch(entries)
		n.recordApplied(entries, err)
		n.notifyWaiters(entries, err)
		if err == nil && n.countTowardSnapshot(entries) {
			n.takeSnapshot()
		}
	}
}

// applyWork is the next step of the applier. The first field that is set counts.
type applyWork struct {
	checkpoint uint64 // for DurableStateMachine.Checkpoint
	restore    *SnapshotInfo
	snapshot   bool // take a snapshot
	entries    []Entry
}

// nextToApply returns the next work. If it is empty, the goroutine has to end.
func (n *Node) nextToApply() applyWork {
	a := &n.applier
	n.mu.Lock()
	defer n.mu.Unlock()
	if index := a.durable.due; index > 0 && n.failure == nil { // also during Close, to spare the next start a Restore
		a.durable.due = 0
		return applyWork{checkpoint: index}
	}
	if n.closed || n.failure != nil {
		a.running = false
		return applyWork{}
	}
	if a.toRestore != nil || a.mustTakeSnapshot() {
		return applyWork{restore: a.toRestore, snapshot: true}
	}
	entries := n.core.Entries(a.index+1, a.limit(n.core), maxApplyBytes)
	if len(entries) == 0 {
		a.running = false
		return applyWork{}
	}
	last := &entries[len(entries)-1]
	a.waiters, a.notified = n.takeWaiters(last.Index, last.Term, a.waiters[:0]), 0
	return applyWork{entries: entries}
}

// recordApplied updates the state of the node after a batch.
func (n *Node) recordApplied(entries []Entry, err error) {
	now := n.lock()
	if err != nil {
		n.fail(err)
		n.flushAndUnlock(now, nil)
		return
	}
	last := &entries[len(entries)-1]
	n.applier.index = last.Index
	n.unapplied -= core.SizeOf(entries)
	n.stats.Applied += uint64(len(entries))
	if len(n.appliedWaiters) > 0 {
		n.notifyAppliedWaiters()
	}
	n.mu.Unlock()
}

// failAfterGoexit stops the node because the code of the user has called runtime.Goexit or
// has panicked.
func (n *Node) failAfterGoexit(what string) {
	now := n.lock()
	n.fail(fmt.Errorf("raft: %s ended the goroutine that called it", what))
	n.flushAndUnlock(now, nil)
}

// replay applies the log up to an index while the node starts.
func (n *Node) replay(last uint64) error {
	for a := &n.applier; a.index < last; {
		entries := n.core.Entries(a.index+1, last, maxApplyBytes)
		if err := n.applyBatch(entries); err != nil {
			return err
		}
		n.countTowardSnapshot(entries)
		a.index += uint64(len(entries))
	}
	return nil
}

// applyBatch applies entries. The state machine gets only the commands. Repeated commands
// of sessions get their earlier results.
func (n *Node) applyBatch(entries []Entry) error {
	a := &n.applier
	a.reset()
	for i := range entries {
		e := &entries[i]
		var err error
		switch e.Kind {
		case EntryCommand:
			a.addCommand(Command{Index: e.Index, Data: e.Data})
		case EntrySession:
			err = n.applySession(e)
		case EntryNoop, EntryMembership, EntryDisks, EntryRecovery:
			a.addResult(nil, nil)
		default:
			err = fmt.Errorf("%w: committed entry %d has kind %d; upgrade this node", ErrVersion, e.Index, e.Kind)
		}
		if err != nil {
			return err
		}
	}
	return n.applyCommands()
}

// reset empties the batch, and keeps its memory unless it is large.
func (a *applier) reset() {
	if cap(a.results) > maxKeptEntries {
		a.commands, a.results = nil, nil
	}
	clear(a.commands)
	clear(a.results)
	a.commands, a.applied, a.results, a.sessionResults = a.commands[:0], 0, a.results[:0], a.sessionResults[:0]
}

// addCommand adds an entry whose result comes from the state machine.
func (a *applier) addCommand(c Command) {
	if c.Index <= a.durable.applied {
		a.addResult(nil, nil)
		return
	}
	a.results = append(a.results, entryResult{command: len(a.commands)})
	a.commands = append(a.commands, c)
}

// addResult adds an entry whose result is known.
func (a *applier) addResult(data []byte, err error) {
	a.results = append(a.results, entryResult{command: -1, data: data, err: err})
}

// applySession applies an entry of a session.
func (n *Node) applySession(e *Entry) error {
	a := &n.applier
	var s sessions.Command
	if err := s.Decode(e.Data); err != nil {
		return fmt.Errorf("%w: committed entry %d is an unknown command of a session; upgrade this node", ErrVersion, e.Index)
	}
	if s.Opens {
		a.sessions.Open(e.Index)
		a.addResult(appendSessionID(e.Index), nil)
		return nil
	}
	state, result := a.sessions.Begin(&s)
	if state == sessions.Pending { // it is in this batch twice, and needs the result of the first one
		if err := n.applyCommands(); err != nil {
			return err
		}
		state, result = a.sessions.Begin(&s)
	}
	switch state {
	case sessions.New:
		if e.Index <= a.durable.applied {
			a.addResult(nil, nil)
			return a.durable.loadResult(e.Index, &s, a.sessions)
		}
		a.sessionResults = append(a.sessionResults, sessionResult{len(a.commands), s.Session, s.Seq})
		a.addCommand(Command{Index: e.Index, Data: s.Data, InSession: true})
	case sessions.Applied:
		a.addResult(result, nil)
	case sessions.ResultDropped:
		a.addResult(nil, ErrResultDropped)
	default:
		a.addResult(nil, ErrSessionExpired)
	}
	return nil
}

// applyCommands gives the commands since the last call to the state machine.
func (n *Node) applyCommands() error {
	a := &n.applier
	commands := a.commands[a.applied:]
	if len(commands) == 0 {
		return nil
	}
	a.applied = len(a.commands)
	if err := n.config.StateMachine.Apply(commands); err != nil {
		return fmt.Errorf("raft: applying entries %d to %d: %w", commands[0].Index, commands[len(commands)-1].Index, err)
	}
	for _, r := range a.sessionResults {
		a.sessions.Finish(r.session, r.seq, a.commands[r.command].Result)
	}
	a.sessionResults = a.sessionResults[:0]
	return nil
}

var errReplaced = fmt.Errorf("%w: a new leader did not have it", ErrDropped)

// notifyWaiters returns the results of a batch to the callers.
func (n *Node) notifyWaiters(entries []Entry, err error) {
	a := &n.applier
	for a.notified < len(a.waiters) {
		w := a.waiters[a.notified]
		a.notified++
		if err != nil {
			w.finish(nil, uncertain(ErrFailed))
			continue
		}
		at := w.index - entries[0].Index
		if at >= uint64(len(entries)) || entries[at].Term != w.term {
			w.finish(nil, errReplaced)
			continue
		}
		r := &a.results[at]
		if r.command >= 0 {
			w.finish(a.commands[r.command].Result, nil)
		} else {
			w.finish(r.data, r.err)
		}
	}
}
