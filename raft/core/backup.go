package core

// A node that was started from a backup has a committed snapshot, but no group yet. It may only
// join a group that was started from the same backup. Other groups use the same indexes for
// other entries, so the node would miss commands and still seem to be up to date.

// A backupID identifies the backup from which a group was started. An equal index and term do not
// prove an equal state, because backups can come from different logs.
type backupID struct {
	index    uint64
	checksum uint64 // 0 if it is unknown
}

// checksumAt returns the checksum of the backup if the backup ends at an index, and 0 otherwise.
func (b backupID) checksumAt(index uint64) uint64 {
	if index != b.index {
		return 0
	}
	return b.checksum
}

// isOtherBackup reports whether the backup of this node ends at the Index and LogTerm of a message,
// but has another checksum. A message without a checksum is accepted.
func (c *Core) isOtherBackup(m *Message, checksum uint64) bool {
	own := c.backup.checksumAt(m.Index)
	if own == 0 || checksum == 0 || own == checksum || !c.hasOnlyBackup() {
		return false
	}
	term, known := c.log.term(m.Index)
	return known && term == m.LogTerm
}

// learnBackup takes the checksum from an append that this node has accepted. So a node that has
// copied the backup from a leader can send the checksum when it is the leader itself.
func (c *Core) learnBackup(m *Message) {
	if m.Hint != 0 {
		c.backup = backupID{m.Index, m.Hint}
	}
}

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
	if m.Kind == MsgAppend && c.isOtherBackup(m, m.Hint) {
		return true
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
