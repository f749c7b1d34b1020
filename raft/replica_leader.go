package raft

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/parley-go/parley/internal/draw"
	"github.com/parley-go/parley/internal/wait"
	"github.com/parley-go/parley/raft/core"
	"github.com/parley-go/parley/raft/internal/peer"
)

// startTransfer begins to give the leadership to a voter. It does not wait for the result.
func (n *replica) startTransfer(to string) error {
	return n.startLeaderOperation(func(now time.Duration) error { return n.core.TransferLeadership(now, to) })
}

// startReconfigure begins a membership change. It does not wait for the result.
func (n *replica) startReconfigure(m Membership) error {
	return n.startLeaderOperation(func(now time.Duration) error {
		if err := n.checkVersion(m); err != nil {
			return err
		}
		_, err := n.core.Reconfigure(now, m)
		return err
	})
}

// checkVersion returns an error if the membership has changed since the caller has read
// it, unless it has changed to m. The caller holds mu.
func (n *replica) checkVersion(m Membership) error {
	present := n.core.Membership()
	present.Outgoing = nil
	if m.Version == 0 || m.Version == n.core.MembershipHash() || n.core.Role() != core.Leader || present.Equal(m) {
		return nil
	}
	return fmt.Errorf("%w: it is %v, with the learners %v", ErrMembershipChanged, present.Voters, present.Learners)
}

// startLeaderOperation calls f with the lock. f starts a membership change or a leadership transfer.
func (n *replica) startLeaderOperation(f func(now time.Duration) error) error {
	now := n.lock()
	defer n.flushAndUnlock(now, nil)
	if err := n.unavailable(); err != nil {
		return fmt.Errorf("%w: %w", ErrNotLeader, err) // so that the node that has sent the request looks for the next leader
	}
	err := f(now)
	if errors.Is(err, ErrNotLeader) {
		return peer.ErrLeaderChanged
	}
	return err
}

// candidates is like successors, for a caller that does not hold mu.
func (n *replica) candidates() []core.PeerStatus {
	now := n.lock()
	defer n.mu.Unlock()
	return n.successors(now)
}

// successors returns the connected voters, the best first. Those to which the whole log was sent
// are equally good, and their order differs between groups. The caller holds mu.
func (n *replica) successors(now time.Duration) []core.PeerStatus {
	c, config := n.core, &n.config
	voters := slices.DeleteFunc(c.Peers(), func(p core.PeerStatus) bool {
		return p.Match == 0 || now-p.LastReply > config.Election || !c.Membership().IsVoter(p.ID)
	})
	missing := func(p core.PeerStatus) uint64 {
		if p.State == core.Replicating && p.Next > c.LastIndex() {
			return 0
		}
		return c.LastIndex() - p.Match
	}
	rank := func(p core.PeerStatus) uint64 { return draw.Key(c.Term(), config.Group, p.ID) }
	slices.SortFunc(voters, func(a, b core.PeerStatus) int {
		return cmp.Or(cmp.Compare(missing(a), missing(b)), cmp.Compare(rank(a), rank(b)))
	})
	return voters
}

// replaceSlowLeader makes another voter the leader if the followers save entries faster
// than this node, whose disk may hang. It reports whether a transfer is in progress. The
// caller holds mu.
func (n *replica) replaceSlowLeader(now time.Duration) bool {
	if n.core.Transferee() != "" {
		return true
	}
	if n.core.CommitIndex() <= n.core.SavedIndex() {
		return false
	}
	voters := n.successors(now)
	i := slices.IndexFunc(voters, func(p core.PeerStatus) bool { return p.Match >= n.core.CommitIndex() })
	if i < 0 || n.core.TransferLeadership(now, voters[i].ID) != nil {
		return false
	}
	n.log.add(slog.LevelWarn, "the storage is slow, so another node takes over", slog.String("leader", voters[i].ID))
	return true
}

// checkProgress gives the watchdog a sample. A leader that is stalled begins to hand over. The
// caller holds mu.
func (n *replica) checkProgress(now time.Duration) {
	if n.failure != nil {
		return
	}
	sample := workSample{saves: n.stats.Saves, savesDue: n.stats.Saves, applied: n.applier.index, applyDue: n.applyLimit()}
	if n.saver.running {
		sample.savesDue++
	}
	if s := n.applier.toRestore; s != nil {
		sample.applyDue, sample.restoring = s.Index, true
	}
	reason := n.watchdog.observe(now, sample)
	if n.core.Role() != core.Leader {
		return
	}
	applied, begun := n.watchdog.beginHandover()
	if begun {
		n.workers.Go(func() { n.handOverAfterStall(applied, reason) })
	}
}

// handOverAfterStall gives the leadership to a voter that has applied an index.
func (n *replica) handOverAfterStall(applied uint64, reason string) {
	err := n.onStall(n.requestContext, func(r peer.Report) bool {
		return r.Level == 0 || r.Flags == 0 && r.Applied >= applied
	})
	if err != nil {
		_ = wait.Sleep(n.requestContext, n.config.Election) // ends early with Close
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.watchdog.endHandover()
	if err == nil {
		n.log.add(slog.LevelWarn, "another node takes over", slog.String("reason", reason))
	}
}
