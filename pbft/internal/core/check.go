package core

import "slices"

// SignedBy reports whether the votes are valid, of different members, and at least need.
func SignedBy(v Verifier, need int, s Statement, votes []Vote) bool {
	if len(votes) < need {
		return false
	}
	var seen [MaxMembers]bool
	for _, vote := range votes {
		if seen[vote.From] || !v.Verify(s, vote) {
			return false
		}
		seen[vote.From] = true
	}
	return true
}

// Proves reports whether a quorum of the members has cast the votes of the certificate.
func (t *Certificate) Proves(v Verifier, members int, kind Kind, number uint64) bool {
	return SignedBy(v, Quorum(members), Statement{Kind: kind, Number: number, View: t.View, Digest: t.Digest}, t.Votes)
}

// check reports the sender of a message that is not valid.
func (c *Core) check(m *Message, valid bool) bool {
	if !valid {
		c.out.Rejected = append(c.out.Rejected, m.From)
	}
	return valid
}

func (c *Core) certified(m *Message, kind Kind) bool {
	return m.Certificate.Proves(c.host, c.config.Members, kind, m.Number)
}

func (m *Message) hasBatch(d Digest) bool { return m.Batch != nil && m.Batch.Digest() == d }

func (c *Core) validDecision(m *Message) bool {
	return c.certified(m, Commit) && m.hasBatch(m.Certificate.Digest)
}

func (c *Core) validVote(m *Message) bool {
	switch m.Kind {
	case Propose:
		return m.Prepared == 0 && c.host.Verify(asPrepare(m.Signed).Statement, m.Vote) && c.validProposal(m)
	case ViewChange:
		if m.Prepared > m.View || !c.host.Verify(m.Statement, m.Vote) {
			return false
		}
		// Only the primary uses the certificate.
		return m.Prepared == 0 || c.primaryOf(m.View) != c.config.Self || m.hasBatch(m.Digest) && c.provesPrepared(m, m.Prepared)
	default:
		// A signature with another value of Prepared would spoil the certificate that it joins.
		return m.Prepared == 0 && c.host.Verify(m.Statement, m.Vote)
	}
}

// provesPrepared reports whether m proves that its batch was prepared in view prepared-1.
func (c *Core) provesPrepared(m *Message, prepared uint64) bool {
	return m.Certificate.View == prepared-1 && m.Certificate.Digest == m.Digest && c.certified(m, Prepare)
}

func (c *Core) validProposal(m *Message) bool {
	if m.From != c.primaryOf(m.View) || !m.hasBatch(m.Digest) || m.View > 0 && len(m.Changes) < c.quorum {
		return false
	}
	var seen [MaxMembers]bool
	var highest uint64
	for _, change := range m.Changes {
		matches := change.Kind == ViewChange && change.Number == m.Number && change.View == m.View && change.Prepared <= m.View
		if !matches || seen[change.From] || !c.host.Verify(change.Statement, change.Vote) {
			return false
		}
		seen[change.From] = true
		highest = max(highest, change.Prepared)
	}
	switch {
	case m.Number <= EmptyBatches:
		return m.Batch.Author == 0 && len(m.Batch.Data) == 0
	case highest > 0:
		return c.provesPrepared(m, highest)
	default:
		return m.Batch.Author == m.From
	}
}

// validData checks the data of a valid proposal, unless a quorum has accepted it in an earlier view.
func (c *Core) validData(m *Message) bool {
	prepared := slices.ContainsFunc(m.Changes, func(change Signed) bool { return change.Prepared > 0 })
	return prepared || m.Number <= EmptyBatches || c.host.Valid(m.Batch.Data)
}

// mayAccept also allows data that this node finds invalid, if f+1 members have voted for it. Then
// an honest member has found it valid, as happens while the members get new lists of clients.
func (c *Core) mayAccept(proposal *Message) bool {
	return !c.invalid[proposal.From] || len(c.voters(Prepare, proposal)) > Faulty(c.config.Members)
}
