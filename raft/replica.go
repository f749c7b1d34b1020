package raft

import (
	"context"
	"log/slog"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/parley-go/parley/internal/jsonerror"
	"github.com/parley-go/parley/internal/wait"
	"github.com/parley-go/parley/raft/core"
	"github.com/parley-go/parley/raft/internal/peer"
	"github.com/parley-go/parley/raft/internal/snapshot"
	"github.com/parley-go/parley/raft/internal/waiters"
)

// A replica is the local copy of the log and the state. Only its own methods use mu and core, and
// they are all in the files replica*.go. It does not know its Node, and calls upwards only through
// onStall. It never waits for another node while it holds mu.
//
// Every goroutine that has something for the core, such as a message, a command or a timer, does
// the same: it calls lock, tells the core, and calls flushAndUnlock. That carries out what the
// core asks for. Two more goroutines run while there is work for them: one for the Storage
// (replica_save.go) and one for the StateMachine (replica_apply.go). They work without the lock.
type replica struct {
	host      *Host
	config    Config
	name      string
	heapIndex int // used by timers; -1 if the node is not scheduled

	// onStall gives the leadership to a voter whose report is suitable. It runs without mu.
	onStall func(ctx context.Context, suitable func(peer.Report) bool) error

	stopping atomic.Bool // other leaders do not hand over to this node
	isLeader atomic.Bool // a copy of published.role, which can be read without the lock
	queue    proposalQueue

	log     logQueue
	machine machine // used by the applier
	server  snapshot.Server

	requests       peer.Requester
	requestContext context.Context // ends with Close
	cancelRequests context.CancelFunc

	mu   sync.Mutex // guards the fields below
	core *core.Core

	closed  bool
	failure error // why the node has stopped
	stats   Stats

	nextTick    time.Duration // time of the next call of tick
	tickDelayed bool          // see tick

	ledUntil time.Duration // the end of the last term in which this node was the leader; 0 if none

	published publishedState
	changed   wait.Change // of published, and the end of the node

	// Sizes of entries, for the limits in Config.
	unapplied        int
	unappliedIndex   uint64 // unapplied includes the committed entries up to here
	uncommitted      int    // only of a leader; includes entries that its own disk has not saved
	savedCommitIndex uint64 // the field uncommitted counts the entries after this index

	waiters waiters.Table

	saver     saver
	applier   applier
	snapshots fetchState
	retention retention
	watchdog  watchdog
	spaceCall *spaceCall // nil if none is running

	workers sync.WaitGroup // all goroutines of the node
}

// publishedState is the state that callers wait for. If it changes, waiting goroutines
// wake up.
type publishedState struct {
	role       core.Role
	term       uint64
	leader     string
	transferee string
	changing   bool // a membership change is in progress
	removed    bool
	founded    bool   // the id of the group is committed; see errNotFounded
	noLeader   string // why there is no leader
}

// lock locks the replica and returns the time. Call flushAndUnlock afterwards.
func (n *replica) lock() time.Duration {
	n.mu.Lock()
	return n.host.now()
}

// flushAndUnlock does what the core asks for, and unlocks the replica. If out is not nil,
// messages that may wait go there.
func (n *replica) flushAndUnlock(now time.Duration, out *outbox) {
	if !n.closed {
		n.flush(now, out)
	}
	n.mu.Unlock()
}

// flush does what the core asks for: it saves, sends, applies, answers reads, fetches
// snapshots and sets the timer. The caller holds mu.
func (n *replica) flush(now time.Duration, out *outbox) {
	c := n.core
	if len(c.Messages) > 0 {
		n.send(out)
	}
	n.startSaver()
	n.updateBacklogSizes()
	if len(c.Reads) > 0 || len(c.LostReads) > 0 {
		n.finishReads()
	}
	if c.Failure != nil && n.failure == nil {
		n.fail(c.Failure)
	}
	if c.OfferedSnapshot.Index > 0 && c.Leader() != "" && !n.snapshots.fetching && n.failure == nil {
		n.startFetch()
	}
	n.startApplier()
	n.publish()
	if at := c.NextTick(); at < n.nextTick && !n.tickDelayed {
		n.nextTick = at
		n.host.timers.schedule(n, at)
	}
}

// updateBacklogSizes updates the sizes of the entries that wait to be committed, saved and
// applied.
func (n *replica) updateBacklogSizes() {
	commit := n.core.CommitIndex()
	if commit > n.unappliedIndex {
		n.unapplied += sizeOfEntries(n.core, n.unappliedIndex, commit)
		n.unappliedIndex = commit
	}
	if finished := min(commit, n.core.SavedIndex()); finished > n.savedCommitIndex {
		n.uncommitted = max(0, n.uncommitted-sizeOfEntries(n.core, n.savedCommitIndex, finished))
		n.savedCommitIndex = finished
	}
}

// publish updates the published state and wakes up the goroutines that wait for a change.
func (n *replica) publish() {
	c, old := n.core, n.published
	now := publishedState{
		role: c.Role(), term: c.Term(), leader: c.Leader(), transferee: c.Transferee(),
		changing: c.MembershipChanging(), removed: c.Removed(), noLeader: c.NoLeaderReason(),
	}
	now.founded = old.founded || n.groupID() != 0
	if now == old {
		return
	}
	n.published = now
	if now.role == core.Leader && old.role != core.Leader {
		n.savedCommitIndex = min(c.CommitIndex(), c.SavedIndex())
		n.uncommitted = sizeOfEntries(n.core, n.savedCommitIndex, c.LastIndex())
		n.stats.Elected++
	}
	if now.role != core.Leader && old.role == core.Leader {
		n.ledUntil = n.host.now()
	}
	if now.role != core.Leader && !now.changing && !c.Membership().Contains(n.name) {
		n.waiters.FailUncommitted(c.CommitIndex(), peer.Uncertain(ErrRemoved))
	}
	if now.leader != old.leader && now.leader != "" {
		n.log.add(slog.LevelInfo, "new leader", slog.String("leader", now.leader), slog.Uint64("term", now.term))
	}
	if now.noLeader != old.noLeader && now.noLeader != "" {
		n.log.add(slog.LevelWarn, "no leader", slog.String("missing", strings.Join(c.MissingVoters(), ",")), slog.String("reason", now.noLeader))
	}
	if now.term != old.term || now.removed {
		n.failStaleWaiters()
	}
	n.isLeader.Store(now.role == core.Leader)
	n.changed.Announce()
}

// groupID returns the random id of the group once it is committed, and 0 before. The caller
// holds mu.
func (n *replica) groupID() uint64 {
	if n.core.CommitIndex() == 0 {
		return 0
	}
	return n.core.SnapshotInfo(n.core.CommitIndex()).Registry.Group
}

// unavailable returns the reason why the node cannot do anything for a caller, or nil.
// The caller holds mu.
func (n *replica) unavailable() error {
	switch {
	case n.closed:
		return ErrClosed
	case n.failure != nil:
		return ErrFailed
	case n.published.removed:
		return ErrRemoved
	}
	return nil
}

// checkRunning returns ErrClosed or ErrFailed if the node has ended. The caller holds mu.
func (n *replica) checkRunning() error {
	switch {
	case n.closed:
		return ErrClosed
	case n.failure != nil:
		return ErrFailed
	}
	return nil
}

// fail stops the node for good. The caller holds mu, and calls flushAndUnlock afterwards.
func (n *replica) fail(cause error) {
	if n.failure != nil {
		return
	}
	n.failure = jsonerror.Wrap(cause)
	n.log.add(slog.LevelError, "node failed", slog.Any("error", cause))
	n.core.Fail(n.host.now())
	if len(n.core.Messages) > 0 {
		n.send(nil) // to the next leader
	}
	n.waiters.FailAll(ErrFailed)
	n.applier.failSnapshotCallers(ErrFailed)
	n.publish()
	n.changed.Announce()
}

// tick is called by timers at nextTick or later.
//
// If it is called much later, this process was paused, and messages from that time may be
// waiting. So the node handles them first, and ticks half a heartbeat later. Otherwise a
// follower would start an election against a leader that works, or a leader would step
// down.
func (n *replica) tick(out *outbox) {
	now := n.lock()
	n.tickDelayed = !n.tickDelayed && now-n.nextTick > n.config.Heartbeat
	switch {
	case n.closed:
	case n.tickDelayed:
		n.nextTick = now + n.config.Heartbeat/2
		n.host.timers.schedule(n, n.nextTick)
	default:
		n.nextTick = math.MaxInt64
		if now >= n.core.NextTick() {
			n.core.Tick(now)
		}
		n.retention.tick(now)
		n.server.CloseIdle(now, openSnapshotTimeout*n.config.Election, n.retention.isHeld)
		n.checkProgress(now)
		n.repeatFailedWork(now)
		n.saver.unpark(false)
	}
	n.flushAndUnlock(now, out)
}

// receive handles the present message of in, and the messages to the same group that follow it.
// The replica saves and sends only after the last one. receive reports whether in has a message
// to another group.
func (n *replica) receive(in *peer.Inbox, out *outbox) (more bool) {
	now := n.lock()
	changed := false
	for more = true; more && string(in.Group) == n.config.Group; more = in.Next() {
		if n.step(now, &in.Message) {
			changed = true
		}
	}
	if changed {
		n.flushAndUnlock(now, out)
	} else {
		n.mu.Unlock()
	}
	return more
}

// step handles a message from another node. The caller holds mu. If step returns false,
// there is nothing to flush.
func (n *replica) step(now time.Duration, m *core.Message) (changed bool) {
	switch {
	case n.closed || n.failure != nil:
	case m.Kind == core.MsgAppend && n.unapplied > n.config.MaxUnapplied && n.core.Role() != core.Leader:
		// The state machine is too slow. The leader sends the entries again after its
		// next heartbeat, as if the message had been lost.
		n.stats.IgnoredAppends++
	default:
		return n.core.Step(now, m)
	}
	return true
}

// close stops the replica and waits for its goroutines.
func (n *replica) close() {
	now := n.lock()
	if !n.closed {
		n.closed = true
		n.isLeader.Store(false)
		n.cancelRequests()
		n.saver.unpark(false)
		n.waiters.FailAll(ErrClosed)
		n.applier.failSnapshotCallers(ErrClosed)
		n.server.Close()
		n.changed.Announce()
	}
	n.flushAndUnlock(now, nil)
	n.host.unregister(n)
	n.workers.Wait()
}

// target returns the address of another node of the group.
func (n *replica) target(node string) peer.Target {
	return peer.Target{Node: node, Service: n.host.config.Service, Timeout: peer.RequestTimeout * n.config.Election}
}
