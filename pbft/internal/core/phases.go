package core

// propose proposes a batch if this node is the primary and has a reason.
func (c *Core) propose() {
	if c.Primary() != c.config.Self || c.accepted != nil {
		return
	}
	if c.view == 0 && c.oldest == 0 && c.number() > EmptyBatches {
		return
	}
	m := new(Message)
	if c.view > 0 && !c.justify(m) {
		return
	}
	switch {
	case m.Batch != nil:
	case c.number() <= EmptyBatches:
		m.Batch = new(Batch)
	default:
		m.Batch = &Batch{Author: c.config.Self, Data: c.host.NextBatch()}
	}
	m.Signed = c.sign(Statement{Kind: Prepare, Number: c.number(), View: c.view, Digest: m.Batch.Digest()})
	m.Kind = Propose
	c.save(m)
	c.broadcast(Propose)
}

// justify adds the view changes to a proposal, with the batch of their highest prepared
// certificate. It reports whether they are a quorum.
func (c *Core) justify(m *Message) bool {
	var highest uint64
	for _, change := range c.received(ViewChange) {
		if change == nil || change.View != c.view {
			continue
		}
		m.Changes = append(m.Changes, change.Signed)
		if change.Prepared > highest {
			highest, m.Batch, m.Certificate = change.Prepared, change.Batch, change.Certificate
		}
	}
	return len(m.Changes) >= c.quorum
}

// prepare votes for the first proposal of this view or a later one.
func (c *Core) prepare() {
	for _, m := range c.received(Propose) {
		if m != nil && (m.View > c.view || m.View == c.view && c.accepted == nil) && c.mayAccept(m) {
			c.save(m)
			c.broadcast(Prepare)
		}
	}
}

// commit votes a second time when a quorum has accepted the same proposal as this node.
func (c *Core) commit() {
	if c.accepted == nil || c.preparedBatch != nil && c.prepared.View == c.view {
		return
	}
	if certificate, ok := c.certificate(Prepare, c.accepted); ok {
		record := unsigned(Statement{Kind: Commit, Number: c.number(), View: c.view, Digest: certificate.Digest})
		record.Certificate = certificate
		c.save(record)
		c.broadcast(Commit)
	}
}

// checkDecision decides a proposal that a quorum has committed, also in a view that this node
// has left.
func (c *Core) checkDecision() {
	for _, m := range c.received(Propose) {
		if m == nil {
			continue
		}
		if certificate, ok := c.certificate(Commit, m); ok {
			c.decide(m.Batch, certificate)
			return
		}
	}
}

func (c *Core) decide(batch *Batch, certificate Certificate) {
	m := unsigned(Statement{Kind: Decision, Number: c.number()})
	m.Batch, m.Certificate = batch, certificate
	c.out.Decision = m
	c.SkipTo(Position{m.Number, batch.Author, certificate})
}

// certificate returns the votes of a quorum for a proposal, if the node has them.
func (c *Core) certificate(kind Kind, proposal *Message) (Certificate, bool) {
	voters := c.voters(kind, proposal)
	if len(voters) < c.quorum {
		return Certificate{}, false
	}
	votes := make([]Vote, c.quorum)
	for i := range votes {
		votes[i] = voters[i].Vote
	}
	return Certificate{proposal.View, proposal.Digest, votes}, true
}

func (c *Core) voters(kind Kind, proposal *Message) []*Message {
	voters := make([]*Message, 0, MaxMembers)
	for _, m := range c.received(kind) {
		if m != nil && m.View == proposal.View && m.Digest == proposal.Digest {
			voters = append(voters, m)
		}
	}
	return voters
}

// received returns the latest message of each member, or nil in its place.
func (c *Core) received(kind Kind) []*Message { return c.latest[kind][:c.config.Members] }
