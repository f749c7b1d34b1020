package core

import (
	"slices"
	"time"
)

// removalTimeout is the number of election timeouts without a leader after which a node
// that is not in the membership considers itself removed.
const removalTimeout = 2

// removalState is what a node needs to find out that it was removed.
type removalState struct {
	wasMember       bool
	memberAtVersion uint64        // the latest membershipVersion that contained this node
	since           time.Duration // when this node was first missing; 0 if it is not missing
}

// Removed reports whether this node was removed from the group. That is the case if it
// was a member, a committed membership does not contain it, and no leader has contacted
// it for two election timeouts since.
//
// A node that was removed while it was disconnected does not know. It cannot find out
// either, because no leader contacts a node that is not a member.
func (c *Core) Removed() bool {
	r := &c.removal
	switch {
	case r.memberAtVersion == c.membershipVersion:
		return false
	case c.Membership().Contains(c.config.ID):
		r.wasMember, r.memberAtVersion, r.since = true, c.membershipVersion, 0
		return false
	case c.role == Leader: // steps down when the change is committed
		r.wasMember, r.since = true, 0
		return false
	case c.MembershipChanging() || !c.wasMember():
		r.since = 0
		return false
	case r.since == 0:
		r.since = max(c.now, 1)
		c.requestCommitSave() // for the next restart, because no heartbeat will save it later
	}
	return c.now-max(r.since, c.LastConfirmation()) >= removalTimeout*c.config.Election
}

// wasMember reports whether this node was a member at some time, as far as its log and
// its configuration show.
func (c *Core) wasMember() bool {
	r := &c.removal
	r.wasMember = r.wasMember || slices.Contains(c.config.Voters, c.config.ID) || slices.Contains(c.config.Learners, c.config.ID) ||
		slices.ContainsFunc(c.memberships, func(m membershipEntry) bool { return m.Contains(c.config.ID) })
	return r.wasMember
}

// isRemovedPeer reports whether the removal of a peer is committed. A follower keeps such a peer,
// because as the next leader it has to tell the peer of its removal.
func (c *Core) isRemovedPeer(p *peer) bool {
	if c.MembershipChanging() || c.Membership().Contains(p.name) {
		return false
	}
	return !slices.ContainsFunc(c.leaderState.joiningVoters, func(v joiningVoter) bool { return v.name == p.name })
}
