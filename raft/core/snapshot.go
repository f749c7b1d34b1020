package core

import "time"

// offerSnapshot tells a follower to copy the snapshot of the leader, because the leader
// no longer has the entries that the follower needs (section 5.3).
func (c *Core) offerSnapshot(p *peer) {
	if c.snapshot.Index == 0 {
		return
	}
	p.state, p.probeSent = NeedsSnapshot, false
	p.inflight.clear()
	c.send(Message{
		Kind: MsgSnapshot, To: p.name, Term: c.term, Index: c.snapshot.Index, LogTerm: c.snapshot.Term,
		Hint: p.matchIndex + 1, Commit: c.commitIndex, Round: c.leaderState.round,
	})
}

// handleSnapshotOffer handles a MsgSnapshot on a follower.
func (c *Core) handleSnapshotOffer(m *Message) {
	c.ackRound = m.Round
	switch {
	case m.Index <= c.commitIndex:
		c.sendAppendReply() // this node has the entries already
	case m.Hint != 0 && m.Hint <= c.installedIndex:
		c.sendAppendReply() // the leader does not know yet of the last snapshot, and may have the log after it
	case !c.installingSnapshot:
		c.OfferedSnapshot = SnapshotInfo{Index: m.Index, Term: m.LogTerm}
	}
}

// BeginInstall reports whether this node still needs a snapshot that the driver has
// copied from a leader. If so, the driver saves the snapshot and restores the state
// machine from it. Then it calls SnapshotInstalled, or SnapshotFailed. Until then the
// node accepts no entries. It never needs the snapshot of another group.
func (c *Core) BeginInstall(now time.Duration, info SnapshotInfo) bool {
	c.now = now
	if c.failed || c.isOtherHistory(info.Registry.Group) || c.role == Leader || info.Index <= c.commitIndex {
		c.OfferedSnapshot = SnapshotInfo{}
		return false
	}
	if c.mustSaveTermBefore(info) {
		c.OfferedSnapshot = SnapshotInfo{} // the leader offers it again
		return false
	}
	if c.role != Follower {
		c.becomeFollower(c.term, "") // with the snapshot, this node is a better candidate
	}
	c.installingSnapshot = true
	return true
}

// SnapshotFailed tells the node that its driver could not copy or install a snapshot. The
// leader will offer one again.
func (c *Core) SnapshotFailed(now time.Duration) {
	c.now = now
	c.installingSnapshot, c.OfferedSnapshot = false, SnapshotInfo{}
}

// SnapshotInstalled tells the node that a snapshot from a leader is saved and that the
// state machine has restored it (figure 5.3, InstallSnapshot).
func (c *Core) SnapshotInstalled(now time.Duration, info SnapshotInfo) {
	c.SnapshotFailed(now)
	if c.failed || info.Index <= c.commitIndex {
		return
	}
	c.SnapshotSaved(info)
	if term, ok := c.log.term(info.Index); !ok || term != info.Term {
		c.log.reset(info.Index, info.Term)
		c.disk.lastDurable, c.disk.lastSaving, c.disk.resetTo = info.Index, 0, info.Index+1
		c.resetMembership(info)
	}
	c.commitIndex = info.Index
	c.installedIndex = info.Index
	c.stateMayBeACopy = true
	c.leaderMatchIndex = max(c.leaderMatchIndex, info.Index)
	c.updatePeers()
	c.sendAppendReply()
}

// resetMembership replaces the memberships and registries by those of a snapshot.
func (c *Core) resetMembership(info SnapshotInfo) {
	info = info.Clone()
	c.memberships = []membershipEntry{{info.Index, info.Membership}}
	c.registries, c.group = []registryEntry{{info.Index, info.Registry}}, info.Registry.Group
}

// SnapshotInfo describes a snapshot of the state machine after the entry at an index,
// which must be committed and in memory.
func (c *Core) SnapshotInfo(index uint64) SnapshotInfo {
	term, _ := c.log.term(index)
	n := len(c.memberships) - 1
	for n > 0 && c.memberships[n].index > index {
		n--
	}
	return SnapshotInfo{Index: index, Term: term, Membership: c.memberships[n].Membership, Registry: c.registries[c.registryAt(index)].Registry}.Clone()
}

// SnapshotSaved tells the node that a snapshot of its own state machine is saved.
func (c *Core) SnapshotSaved(info SnapshotInfo) {
	if info.Index > c.snapshot.Index {
		c.snapshot = info
	}
}

// Compact removes the entries up to an index from memory. It keeps entries that no
// snapshot contains, and entries that are not saved yet. After it, the storage may remove
// the entries before FirstIndex as well.
func (c *Core) Compact(index uint64) {
	index = min(index, c.snapshot.Index, c.commitIndex, c.disk.lastDurable)
	c.log.compact(index)
	n := 0
	for n+1 < len(c.memberships) && c.memberships[n+1].index <= index {
		n++
	}
	c.memberships = append(c.memberships[:0:0], c.memberships[n:]...)
	n = 0
	for n+1 < len(c.registries) && c.registries[n+1].index <= index {
		n++
	}
	c.registries = append(c.registries[:0:0], c.registries[n:]...)
}
