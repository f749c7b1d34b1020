package core

import "time"

// A pendingRead is a read that waits until a majority has confirmed that this node is
// still the leader (section 6.4).
type pendingRead struct {
	id    uint64
	index uint64
	round uint64        // the heartbeat round that has to be confirmed
	since time.Duration // when it began to wait for that round
}

// A ReadState is the answer to ReadIndex: once the entry at Index is applied, the state
// machine may answer the read.
type ReadState struct{ ID, Index uint64 }

// ReadIndex asks for an index from which a read is linearizable. Only a leader can
// answer. The answer appears in Reads, or the id appears in LostReads if this node stops
// leading before.
func (c *Core) ReadIndex(now time.Duration, id uint64) error {
	c.now = now
	if c.role != Leader {
		return ErrNotLeader
	}
	l := &c.leaderState
	// All entries that earlier leaders have committed are before termStart, also if this
	// node does not know yet that they are committed.
	q := pendingRead{id: id, since: now, index: max(c.commitIndex, l.termStart), round: l.round + 1}
	if c.hasLease() {
		c.Reads = append(c.Reads, ReadState{q.id, q.index})
		return nil
	}
	l.pendingReads = append(l.pendingReads, q)
	if len(l.pendingReads) == 1 {
		c.broadcastHeartbeat()
	}
	return nil
}

// confirmRound records that a peer has followed this leader after a round began.
func (c *Core) confirmRound(p *peer, round uint64) {
	if round > p.confirmedRound && round <= c.leaderState.round {
		p.confirmedRound = round
		c.releaseReads()
	}
}

// releaseReads answers the reads whose heartbeat round is confirmed by majorities. The
// reads that have arrived since that round share the next one.
func (c *Core) releaseReads() {
	l := &c.leaderState
	if len(l.pendingReads) == 0 {
		return
	}
	confirmed := c.quorumValue(func(p *peer) uint64 {
		if p == nil {
			return l.round
		}
		return p.confirmedRound
	})
	n := 0
	for n < len(l.pendingReads) && l.pendingReads[n].round <= confirmed {
		c.Reads = append(c.Reads, ReadState{l.pendingReads[n].id, l.pendingReads[n].index})
		n++
	}
	if n == 0 {
		return
	}
	l.pendingReads = l.pendingReads[:copy(l.pendingReads, l.pendingReads[n:])]
	if len(l.pendingReads) > 0 && l.pendingReads[0].round > l.round {
		l.pendingReads[0].since = c.now
		c.broadcastHeartbeat()
	}
}

// hasLease reports whether no other node can be the leader now (section 6.4.1). A
// majority has answered a heartbeat that was sent less than a lease ago, and these nodes
// do not vote for another node before the lease ends. The exception is a node that got
// MsgTimeoutNow. So there is no lease for the rest of the term once this message was
// sent.
func (c *Core) hasLease() bool {
	l := &c.leaderState
	if c.config.Lease == 0 || l.leaseRevoked {
		return false
	}
	since := c.quorumValue(func(p *peer) uint64 {
		switch {
		case p == nil:
			return uint64(c.now)
		case p.confirmedRound == 0 || l.round-p.confirmedRound >= maxRounds:
			return 0
		}
		return uint64(l.roundSentAt[p.confirmedRound%maxRounds])
	})
	return since > 0 && c.now-time.Duration(since) < c.config.Lease
}
