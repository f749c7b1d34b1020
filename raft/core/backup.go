package core

// A node that was started from a backup has a committed snapshot, but no group yet. It may only
// join a group that was started from the same backup. Other groups use the same indexes for
// other entries, so the node would miss commands and still seem to be up to date.

// hasOnlyBackup reports whether this node was started from a backup, and has committed nothing
// since.
func (c *Core) hasOnlyBackup() bool {
	return c.log.baseIndex >= restoredIndex && c.committedGroup() == 0
}

// contradictsBackup reports whether a message of a leader proves that its log does not continue
// the backup of this node. A log that does has nothing before the backup, and its first entry is
// a registry.
func (c *Core) contradictsBackup(m *Message) bool {
	if m.Kind != MsgAppend && m.Kind != MsgSnapshot || !c.hasOnlyBackup() {
		return false
	}
	if m.Index != c.log.baseIndex {
		return m.Index < c.log.baseIndex
	}
	term, _ := c.log.term(m.Index)
	return m.LogTerm != term || len(m.Entries) > 0 && m.Entries[0].Kind != EntryDisks
}

// wouldReplaceGroup reports whether a candidate has only a backup, while this node has committed
// entries of a group. The high index of the backup does not mean that the candidate has them.
func (c *Core) wouldReplaceGroup(m *Message) bool {
	return m.Group == 0 && m.Index >= restoredIndex && c.committedGroup() != 0
}

// refuseGroupOf makes this node refuse all messages of the group that has sent m.
func (c *Core) refuseGroupOf(m *Message) {
	c.otherGroup = m.Group
	if c.leader == m.From {
		c.becomeFollower(c.term, "")
	}
	if c.leader == "" {
		c.noLeader = c.reportMissing(missingVoters{otherGroup: []string{m.From}})
	}
	c.refuseOtherGroup(m)
}
