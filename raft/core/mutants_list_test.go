package core

// plantedBugs are bugs that Raft implementations have had, or nearly had.
var plantedBugs = []plantedBug{
	// Elections.
	{"vote before it is saved", "a node sends its vote before the vote is saved", 100, []sourceEdit{
		{"core.go", "	if c.hardStateDurable() {\n", "	if c.hardStateDurable() || m.Kind == MsgVoteReply {\n"},
	}},
	{"term saved without its vote", "a node saves the term, and the vote only with the next batch", 100, []sourceEdit{
		{"persist.go", "return h.Term == c.term && h.Vote == c.vote && h.VoteDisk == c.voteDisk", "return h.Term == c.term"},
	}},
	{"own vote before it is saved", "a candidate sends requests, and counts its own vote, before the vote is saved", 100, []sourceEdit{
		{"core.go", "	if c.hardStateDurable() {\n", "	if c.hardStateDurable() || m.Kind == MsgVote {\n"},
		{"election.go", "		if c.role == Candidate && !c.ownVoteDurable {\n", "		if false {\n"},
	}},
	{"two votes in a term", "a node votes for two candidates in a term", 1000, []sourceEdit{
		{"election.go", "	case ok && (c.vote == m.From && c.voteDisk == m.Disk || ", "	case ok && (true || "},
	}},
	{"log compared by length only", "the longer log wins an election, whatever its last term is", 100, []sourceEdit{
		{"election.go", "	return m.LogTerm > term || m.LogTerm == term && m.Index >= c.log.last()\n", "	return term > 0 && m.Index >= c.log.last()\n"},
	}},
	{"log compared by term only", "the higher last term wins an election, whatever the length is", 100, []sourceEdit{
		{"election.go", "	return m.LogTerm > term || m.LogTerm == term && m.Index >= c.log.last()\n", "	return m.LogTerm >= term\n"},
	}},
	{"votes of an earlier term", "a candidate counts votes of an earlier term", 1000, []sourceEdit{
		{"core.go", "	if m.Term < c.term {\n", "	if m.Term < c.term && m.Kind != MsgVoteReply {\n"},
	}},
	{"votes despite a leader", "a node that hears from a leader votes for another node", 100, []sourceEdit{
		{"election.go", "	return !m.Force && (", "	return m.Kind == 0 && ("},
	}},
	{"no pre-vote", "a node starts elections without a pre-vote", 100, []sourceEdit{
		{"election.go", "	c.becomeFollower(c.term, \"\")\n	c.role = PreCandidate\n", "	c.startElection(false)\n	if c.role != PreCandidate {\n		return\n	}\n"},
	}},
	{"one majority instead of two", "in a joint membership, the new majority decides alone", 1000, []sourceEdit{
		{"membership.go", "ok(m.Voters) && (len(m.Outgoing) == 0 || ok(m.Outgoing))", "ok(m.Voters)"},
	}},

	// Commitment.
	{"figure 3.7", "a leader commits entries of earlier terms by counting", 100, []sourceEdit{
		{"leader.go", "index <= c.commitIndex || term != c.term {", "index <= c.commitIndex || term == 0 {"},
	}},
	{"acknowledged before it is saved", "a follower acknowledges entries before they are saved", 100, []sourceEdit{
		{"replication.go", "	index := min(c.disk.lastDurable, c.leaderMatchIndex)\n", "	index := c.leaderMatchIndex\n"},
	}},
	{"leader counts unsaved entries", "a leader counts its own entries before they are saved", 100, []sourceEdit{
		{"leader.go", "			return c.disk.lastDurable\n", "			return c.log.last()\n"},
	}},
	{"ABA", "after a write, the node considers entries saved that have replaced the written ones", 100, []sourceEdit{
		{"persist.go", "	d.lastSaving = min(d.lastSaving, i-1)\n", ""},
	}},
	{"unverified entries committed", "a follower commits entries that the leader may not have", 100, []sourceEdit{
		{"replication.go", "	commit = min(commit, c.leaderMatchIndex)\n", "	commit = min(commit, c.log.last())\n"},
	}},
	{"verified by an earlier leader", "entries that equal those of an earlier leader count as equal to those of the new one", 1000, []sourceEdit{
		{"core.go", "c.leader = term, \"\", 0, \"\"\n		c.leaderMatchIndex = c.commitIndex\n", "c.leader = term, \"\", 0, \"\"\n"},
		{"core.go", "	c.leader, c.noLeader = name, noLeaderReport{}\n	c.leaderMatchIndex = c.commitIndex\n", "	c.leader, c.noLeader = name, noLeaderReport{}\n"},
	}},
	{"heartbeat with any commit index", "a heartbeat contains a commit index above the entries that the follower has", 100, []sourceEdit{
		{"leader.go", "	p.sentCommit = min(c.commitIndex, p.matchIndex)\n", "	p.sentCommit = c.commitIndex\n"},
	}},
	{"node with a failed disk", "a node continues after its disk has failed", 100, []sourceEdit{
		{"core.go", "	c.role, c.leader, c.failed = Follower, \"\", true\n", "	c.role, c.leader = Follower, \"\"\n"},
	}},
	{"late message truncates", "a late message removes entries that match", 100, []sourceEdit{
		{"replication.go", "		if held && term != entries[n].Term {\n", "		if held && (term != entries[n].Term || entries[n].Index > c.commitIndex) {\n"},
	}},
	{"acknowledgements of an earlier term", "a leader counts acknowledgements of an earlier term", 1000, []sourceEdit{
		{"core.go", "	if m.Term < c.term {\n", "	if m.Term < c.term && m.Kind != MsgAppendReply {\n"},
	}},
	{"commit index saved before its entries", "the saved commit index covers entries that are not saved yet", 1000, []sourceEdit{
		{"persist.go", "{ return min(c.commitIndex, c.disk.lastDurable) }\n", "{ return c.commitIndex }\n"},
	}},
	{"lost probe", "a leader waits forever for the reply to a lost probe", 100, []sourceEdit{
		{"replication.go", "m.Round > p.probeRound", "false"},
	}},

	// Reads.
	{"read before the first commit", "a new leader answers reads before it has committed an entry", 100, []sourceEdit{
		{"reads.go", "index: max(c.commitIndex, l.termStart)", "index: c.commitIndex"},
	}},
	{"earlier round confirms a read", "a heartbeat from before a read confirms the read", 1000, []sourceEdit{
		{"reads.go", "round: l.round + 1}", "round: l.round}"},
	}},
	{"unconfirmed read", "a leader answers reads without asking the followers", 100, []sourceEdit{
		{"reads.go", "l.pendingReads[n].round <= confirmed {", "l.pendingReads[n].round <= max(confirmed, l.round) {"},
	}},
	{"lease during a transfer", "a leader uses its lease after it has sent MsgTimeoutNow", 1000, []sourceEdit{
		{"reads.go", "	if c.config.Lease == 0 || l.leaseRevoked {\n", "	if c.config.Lease == 0 {\n"},
	}},
	{"lease too long", "a lease is longer than the time for which followers do not vote", 1000, []sourceEdit{
		{"reads.go", "c.now-time.Duration(since) < c.config.Lease\n", "c.now-time.Duration(since) < 2*c.config.Election\n"},
	}},
	{"vote after a restart", "a node votes immediately after a restart, although a lease may depend on it", 1000, []sourceEdit{
		{"core.go", "	if c.config.Lease == 0 || state.Hard.Term == 0 {\n", "	if c.config.Lease >= 0 {\n"},
	}},

	// Snapshots.
	{"conflicting entries after a snapshot", "after a snapshot is installed, entries remain that contradict it", 1000, []sourceEdit{
		{"snapshot.go", "	if term, ok := c.log.term(info.Index); !ok || term != info.Term {\n", "	if _, ok := c.log.term(info.Index); !ok {\n"},
	}},
	{"conflicting entries after a restart", "after a restart, saved entries remain that contradict the snapshot", 1000, []sourceEdit{
		{"core.go", "at >= 0 && entries[at].Term != snap.Term || ", ""},
	}},
	{"older snapshot", "an older snapshot replaces a newer state", 1000, []sourceEdit{
		{"snapshot.go", "c.role == Leader || info.Index <= c.commitIndex {", "c.role == Leader {"},
		{"snapshot.go", "	if c.failed || info.Index <= c.commitIndex {\n", "	if c.failed {\n"},
	}},
	{"old membership after a snapshot", "after a snapshot is installed, the old membership remains in force", 100, []sourceEdit{
		{"snapshot.go", "		c.resetMembership(info)\n", ""},
	}},
	{"saved log not reset", "after a snapshot is installed, new entries are saved after the old ones", 100, []sourceEdit{
		{"snapshot.go", "c.disk.resetTo = info.Index, 0, info.Index+1\n", "c.disk.resetTo = info.Index, 0, 0\n"},
	}},
	{"installing forever", "a snapshot that could not be copied blocks the log", 100, []sourceEdit{
		{"snapshot.go", "	c.installingSnapshot, c.OfferedSnapshot = false, SnapshotInfo{}\n", "	c.OfferedSnapshot = SnapshotInfo{}\n"},
	}},

	// Membership.
	{"change before the first commit", "a new leader changes the membership before it has committed an entry", 1000, []sourceEdit{
		{"reconfigure.go", "	case c.commitIndex < c.leaderState.termStart:\n", "	case c.commitIndex == 0:\n"},
	}},
	{"two changes at once", "a membership change starts before the last one is committed", 1000, []sourceEdit{
		{"reconfigure.go", "	case c.MembershipChanging() || c.leaderState.transferee != \"\":\n", "	case c.leaderState.transferee != \"\":\n"},
	}},
	{"no joint membership", "voters change without a joint membership", 100, []sourceEdit{
		{"membership.go", "		to.Outgoing = slices.Clone(m.Voters)\n", ""},
	}},
	{"joint forever", "the leader never leaves a joint membership", 100, []sourceEdit{
		{"leader.go", "	case latest.isJoint():\n", "	case latest.isJoint() && c.commitIndex == 0:\n"},
	}},
	{"membership not reverted", "a membership remains in force after its entry is removed", 1000, []sourceEdit{
		{"replication.go", "		c.memberships = c.memberships[:n] // the membership before is in force again (section 4.1)\n", ""},
	}},
	{"removed leader stays", "a leader that is not a voter any more continues to lead", 1000, []sourceEdit{
		{"reconfigure.go", "	out := !c.Membership().IsVoter(c.config.ID)\n", "	out := false\n"},
	}},
	{"removed leader counts itself", "a leader that is not a voter any more counts its own log", 1000, []sourceEdit{
		{"leader.go", "		n := len(voters)\n", "		n := len(voters)\n		if !slices.Contains(voters, c.config.ID) {\n			values = append(values, of(nil))\n		}\n"},
	}},
	{"transfer without end", "after a failed transfer, the leader rejects commands forever", 100, []sourceEdit{
		{"leader.go", "		l.transferee = \"\" // the transfer", "		// the transfer"},
		{"leader.go", "		at = min(at, l.transferDeadline)\n", ""},
	}},

	// Lost disks. The first four are the rules in disks.go.
	{"votes for names", "a node that has lost its disk gets the vote of its earlier disk again", 1000, []sourceEdit{
		{"election.go", "c.vote == m.From && c.voteDisk == m.Disk ||", "c.vote == m.From ||"},
	}},
	{"registered before committed", "a registration counts before it is committed", 1000, []sourceEdit{
		{"disks.go", "	n := c.registryAt(c.commitIndex)\n", "	n := c.registryAt(c.log.last())\n"},
	}},
	{"votes of any disk", "a candidate accepts the vote of a disk that did not exist when its election began", 1000, []sourceEdit{
		{"election.go", "			m.ToDisk = p.disk\n", ""},
		{"election.go", "	case m.Disk != p.disk:\n		return\n", "	case m.Disk != p.disk:\n		p.disk = m.Disk\n"},
	}},
	{"first leader with a majority", "a majority elects the first leader", 1000, []sourceEdit{
		{"election.go", "		return granted >= bootstrapQuorum(n)\n", "		return granted > n/2\n"},
	}},
	{"votes of unregistered disks", "the votes of unregistered disks count", 1000, []sourceEdit{
		{"election.go", "			if disk == c.registeredDisk(name) {\n", "			if disk != 0 {\n"},
	}},
	{"acknowledgements of unregistered disks", "the acknowledgements of unregistered disks count", 1000, []sourceEdit{
		{"leader.go", "value, registered = of(p), p.registered\n", "value, registered = of(p), true\n"},
	}},
	{"acknowledgements of a lost disk", "a leader counts entries that a node has lost with its disk", 1000, []sourceEdit{
		{"replication.go", "	if p.disk != 0 {\n", "	if p.disk == 0 {\n"},
	}},
}
