package raft

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/parley-go/parley/internal/contexterror"
	"github.com/parley-go/parley/internal/release"
	"github.com/parley-go/parley/raft/core"
	"github.com/parley-go/parley/raft/internal/peer"
)

// status returns the result of Node.Status.
func (n *replica) status() Status {
	now := n.lock()
	defer n.mu.Unlock()
	c := n.core
	s := Status{
		Node: n.name, Group: n.config.Group, Role: Role(c.Role().String()), Term: c.Term(), Leader: c.Leader(),
		Missing: slices.Clone(c.MissingVoters()), NoLeaderReason: n.noLeaderReason(), BehindReason: n.behindReason(),
		First: c.FirstIndex(), Last: c.LastIndex(), Commit: c.CommitIndex(), Applied: n.applier.index,
		Uncommitted: n.uncommitted, Unapplied: n.unapplied,
		Membership: c.Membership().Clone(), LastContact: n.leaderSilence(now),
		Failure: n.failure, SnapshotFailure: n.snapshotFailure(),
	}
	if c.Role() != core.Leader {
		s.Uncommitted = 0
	}
	s.Membership.Version = c.MembershipHash()
	for _, p := range c.Peers() {
		if c.Role() != core.Leader && !c.Membership().Contains(p.ID) {
			continue // a removed node
		}
		peer := PeerStatus{Node: p.ID}
		if c.Role() == core.Leader {
			peer.Match, peer.Next, peer.State = p.Match, p.Next, PeerState(p.State.String())
			peer.LastContact = now - p.LastReply
			peer.Active = peer.LastContact <= n.config.Election
		}
		s.Peers = append(s.Peers, peer)
	}
	return s
}

// leaderSilence returns Status.LastContact. The caller holds mu.
func (n *replica) leaderSilence(now time.Duration) time.Duration {
	switch {
	case n.core.Role() == core.Leader:
		return 0
	case n.ledUntil > 0:
		return now - max(n.ledUntil, n.core.LastContact())
	}
	return now - n.core.LastContact()
}

// report returns what this node tells other nodes about itself.
func (n *replica) report() peer.Report {
	r := n.reportProgress()
	r.Release = release.Version()
	free, total, err := n.diskSpace()
	if err == nil {
		r.FreeSpace, r.TotalSpace = free, total
	}
	r.Clock = machineClock(n.config.Transport)
	return r
}

// reportProgress returns the fields of a report that mu guards.
func (n *replica) reportProgress() peer.Report {
	now := n.lock()
	defer n.mu.Unlock()
	r := peer.Report{Level: protocolLevel, Version: n.config.Version, Applied: n.applier.index}
	r.Reason = cmp.Or(n.noLeaderReason(), n.behindReason())
	if n.failure != nil {
		r.Reason = n.failure.Error()
	}
	if n.failure != nil || n.watchdog.warned || n.snapshots.fetching {
		r.Flags |= peer.ReportStalled
	}
	if n.stopping.Load() {
		r.Flags |= peer.ReportStopping
	}
	c := n.core
	if c.Leader() == "" {
		r.Flags |= peer.ReportNoLeader
	}
	if !c.Registered() {
		r.Flags |= peer.ReportNewDisk
	}
	r.Silence = n.leaderSilence(now)
	for _, p := range c.Peers() {
		if c.Role() != core.Leader {
			break
		}
		r.Peers = append(r.Peers, peer.Contact{Node: p.ID, Silence: now - p.LastReply})
		if now-p.LastReply > n.config.Election {
			r.Unheard = append(r.Unheard, p.ID)
		}
	}
	if failure := n.snapshotFailure(); failure != nil {
		r.SnapshotFailure = failure.Error()
	}
	r.Group, r.Saved = n.groupID(), min(c.SavedIndex(), c.CommitIndex())
	r.SaveAge, r.ApplyAge = n.watchdog.storage.age, n.watchdog.machine.age
	return r
}

// explainWait returns the error of ctx, which has ended, with the reason why the caller had to
// wait. If the node knows of no fault, the reason is waitingFor.
func (n *replica) explainWait(ctx context.Context, waitingFor string) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if reason := n.noLeaderReason(); reason != "" {
		return fmt.Errorf("%w: no leader, because %s", contexterror.Of(ctx), reason)
	}
	return fmt.Errorf("%w: %s", contexterror.Of(ctx), cmp.Or(n.behindReason(), waitingFor))
}

// noLeaderReason returns Status.NoLeaderReason. The caller holds mu.
func (n *replica) noLeaderReason() string {
	if c := n.core; c.Leader() == "" && c.LastIndex() == 0 && !c.Membership().Contains(n.name) {
		return fmt.Sprintf("node %s is not a member of any group yet, waiting for Reconfigure", n.name)
	}
	return n.core.NoLeaderReason()
}

// lacksVoters reports whether the node knows why there is no leader.
func (n *replica) lacksVoters() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.noLeaderReason() != ""
}

// behindReason returns Status.BehindReason. The caller holds mu.
func (n *replica) behindReason() string {
	silence := n.host.now() - n.core.LastContact()
	switch reason := n.watchdog.stallReason(n.applier.toRestore != nil); {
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

// counters returns the Stats that the replica counts.
func (n *replica) counters() Stats {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.stats
}

// addOne adds 1 to a counter of n.stats.
func (n *replica) addOne(counter *uint64) {
	n.mu.Lock()
	*counter++
	n.mu.Unlock()
}

// logUnlessClosed logs a record for a caller whose goroutine Close does not wait for.
func (n *replica) logUnlessClosed(level slog.Level, text string, attrs ...slog.Attr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.closed {
		n.log.add(level, text, attrs...)
	}
}
