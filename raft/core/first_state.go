package core

// The first state of a group that was recovered or restored is a snapshot that registers no disk. If
// it has only one voter, that voter elects itself without asking anyone. But leaders serve the same
// snapshot later, also to that voter after it has lost its disk. This copy must not start the group a
// second time, so a node remembers whether its state has come from a leader.

// copiedStateReason is the NoLeaderReason of a node that refuses to start a group from a copy.
const copiedStateReason = "this node has only the first state of a group, and has heard from a leader, so the group may " +
	"have begun elsewhere; if it has, connect this node to the leader, and otherwise restore or recover this node again"

// savedStateMayBeACopy tells after a restart whether a first state may have come from a leader. The
// term of a leader is above that of the first state, and a node saves it before the copy: see
// mustSaveTermBefore. At a true start, only the node's own vote raises its term, unless a leader of
// another group has reached it. That cannot be told from a copy.
func (c *Core) savedStateMayBeACopy() bool {
	return c.log.baseIndex >= restoredIndex && c.term > c.log.baseTerm && c.vote != c.config.ID
}

// mustSaveTermBefore reports whether a crash could leave a copied snapshot that looks like a true start.
func (c *Core) mustSaveTermBefore(info SnapshotInfo) bool {
	return len(info.Registry.Disks) == 0 && info.Index >= restoredIndex && c.disk.hard.Term <= info.Term && c.term > info.Term
}

// mustSaveEntryBeforeOwnVote reports whether entries follow a first state, but none of them is saved. A
// crash could then save a vote of this node for itself without them, which looks like a true start.
func (c *Core) mustSaveEntryBeforeOwnVote() bool {
	saved := c.disk.lastDurable
	return saved >= restoredIndex && len(c.registries[c.registryAt(saved)].Disks) == 0 && !c.isNewGroup()
}

// wouldStartGroupAgain reports whether this node could elect itself with a copy of a first state.
func (c *Core) wouldStartGroupAgain() bool {
	voters := c.Membership().Voters
	return c.stateMayBeACopy && c.isNewGroup() && len(voters) == 1 && voters[0] == c.config.ID
}
