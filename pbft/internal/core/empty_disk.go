package core

import "slices"

// A node with an empty disk must not vote on a batch on which it may have voted before.
//
// If it has voted on batch M, a quorum had committed M-1, and each of them had saved decision
// M-2. Any quorum of other members contains an honest one of those. So if H is the highest
// decision that such a quorum reports, M is at most H+2.
//
// This needs at most f different faulty members, including the node, during the whole time in which
// it collects reports. Members that lose their disks in turn could otherwise each report 0.

// FirstVote returns the first batch with data on which the node may vote, or 0 if it is unknown.
func (c *Core) FirstVote() uint64 { return c.firstVote }

// Ready reports whether the node has passed all batches on which it may have forgotten a vote.
func (c *Core) Ready() bool { return c.firstVote != 0 && c.number() >= c.firstVote }

// mayVote makes even the empty batches wait for the reports. Otherwise a new group could decide
// them first, after which no member might vote on the next one.
func (c *Core) mayVote() bool {
	return c.Ready() || c.firstVote != 0 && c.number() <= EmptyBatches
}

// Unreported returns the members for whose Report the node waits.
func (c *Core) Unreported() (members []int) {
	for member := range c.config.Members {
		if c.awaitsReport(member) {
			members = append(members, member)
		}
	}
	return members
}

func (c *Core) awaitsReport(member int) bool {
	return c.firstVote == 0 && member != c.config.Self && !slices.Contains(c.reported, member)
}

func (c *Core) probe() {
	for _, to := range c.Unreported() {
		m := unsigned(Statement{Kind: Probe, Digest: c.config.Nonce})
		m.From = c.config.Self
		c.send(to, m)
	}
}

func (c *Core) answerProbe(m *Message) {
	report := c.sign(Statement{Kind: Report, Number: c.last.Number, Digest: m.Digest})
	c.send(m.From, &Message{Signed: report, Certificate: c.last.Certificate})
}

func (c *Core) receiveReport(m *Message) {
	if !c.awaitsReport(m.From) || m.Digest != c.config.Nonce {
		return
	}
	if !c.check(m, c.host.Verify(m.Statement, m.Vote) && (m.Number == 0 || c.certified(m, Commit))) {
		return
	}
	c.reported = append(c.reported, m.From)
	c.highest = max(c.highest, m.Number)
	if len(c.reported) >= c.quorum {
		c.save(unsigned(Statement{Kind: FirstVote, Number: c.highest + 3}))
	}
}
