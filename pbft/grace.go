package pbft

import (
	"fmt"
	"slices"
	"time"

	"github.com/parley-go/parley/pbft/internal/core"
)

// proposalOverhead is more than a proposal in view 0 adds to its requests.
const proposalOverhead = 256

// A grace is the time that a node adds to the time-out for its oldest requests, because of their size
// and the distance to the other members. The node measures both itself, and never asks the primary.
type grace struct {
	oldest uint64 // identifies the requests
	waited int    // ticks since they became the oldest
	// The most that the pool has held in that time: in all, and in bulk requests.
	bytes, bulkBytes int
	ticks            int // that are added at present
}

// observe is called once in each tick.
func (g *grace) observe(p *pool) {
	oldest := p.Oldest()
	if oldest != g.oldest || oldest == 0 {
		*g = grace{oldest: oldest}
	}
	bytes, bulkBytes := p.sizes()
	g.bytes = max(g.bytes, bytes)
	g.bulkBytes = max(g.bulkBytes, bulkBytes)
	g.waited++
}

// least applies even without answers, because on some networks those wait behind the batch.
func (g *grace) least(c *Config) time.Duration {
	return transferTime(min(g.bulkBytes, core.MaxBatch), c.bulkUnit())
}

// usual is the time that the distance and the bytes explain, without a burst of other traffic.
func (g *grace) usual(c *Config, roundTrip time.Duration) time.Duration {
	return min(2*roundTrip, c.bulkUnit()) + transferTime(min(g.bytes, core.MaxBatch), c.bulkUnit())
}

// most applies while the primary and a quorum answer.
func (g *grace) most(c *Config, roundTrip time.Duration) time.Duration {
	if g.bytes+proposalOverhead > bulkSize {
		return bulkGraceUnits * c.bulkUnit()
	}
	return min(2*roundTrip, c.bulkUnit())
}

// updateGrace extends the time-out of the core. While requests wait, it inquires of
// the peers if their answers can make a difference.
func (n *Node) updateGrace() {
	g := &n.grace
	g.observe(&n.pool)
	tick := n.config.Timeout / ticksPerTimeout
	extra := g.most(&n.config, n.quorumRoundTrip())
	if g.waited%n.inquiryInterval() == 0 {
		offers := n.requestsToOffer()
		if extra >= tick || len(offers) > 0 {
			n.inquireOfAll(offers)
		}
	}
	// The primary of a later view is new, and a node that recovers cannot judge any.
	if n.core.View() == 0 && n.core.Ready() && !n.isTransferring() {
		extra = n.limitGrace(extra, tick)
	}
	if !n.primaryAndQuorumVote() {
		extra = g.least(&n.config)
	}
	g.ticks = int(extra / tick)
	n.core.SetGrace(g.ticks)
}

// limitGrace books a tick on the account of the primary, and returns how much of extra that one gets.
// A slow primary causes a backlog itself, and would otherwise get the grace for a burst with each batch.
func (n *Node) limitGrace(extra, tick time.Duration) time.Duration {
	l := &n.lateness
	l.follow(n.core.Primary())
	usual := n.grace.usual(&n.config, n.quorumRoundTrip())
	allowed := n.config.Timeout + usual
	if n.grace.waited == 1 {
		l.endWait()
	}
	if waited := time.Duration(n.grace.waited) * tick; waited < allowed.Truncate(tick) {
		l.waitInTime(tick, waited <= allowed-n.config.Timeout/2)
		return extra
	}
	l.charge(tick, maxLatenessUnits*n.config.bulkUnit())
	if !l.exceeded {
		return extra
	}
	n.slowPrimary.set(fmt.Errorf("%q was too slow as primary, so this node has asked for another one: requests kept waiting for more than %v",
		n.signer.names[l.primary], allowed.Truncate(tick)))
	return min(extra, usual)
}

// inquiryInterval returns half a time-out in ticks, and more while the node reaches no quorum.
func (n *Node) inquiryInterval() int {
	const long = 2 * ticksPerTimeout
	if n.grace.waited > long && !n.isQuorumWith(n.hasAnswered) {
		return long
	}
	return ticksPerTimeout / 2
}

// quorumRoundTrip leaves out the f longest round trips, so that liars cannot lengthen it.
func (n *Node) quorumRoundTrip() time.Duration {
	trips := make([]time.Duration, 0, core.MaxMembers)
	for _, p := range n.peers {
		trips = append(trips, time.Duration(p.roundTrip.Load()))
	}
	slices.Sort(trips)
	return trips[len(trips)-n.signer.witnesses()]
}

// hasAnswered reports whether a peer has said in the last time-out that it votes.
func (n *Node) hasAnswered(p *peer) bool { return n.ticks < p.votesUntil }

func (n *Node) primaryAndQuorumVote() bool {
	votes := func(p *peer) bool { return n.hasAnswered(p) && !n.core.HasLeftView(p.member) }
	primary := n.core.Primary()
	return (primary == n.self || votes(n.peerAt(primary))) && n.isQuorumWith(votes)
}

// isQuorumWith reports whether the node and the matching peers are a quorum.
func (n *Node) isQuorumWith(matches func(*peer) bool) bool {
	count := 1
	for _, p := range n.peers {
		if matches(p) {
			count++
		}
	}
	return count >= core.Quorum(len(n.signer.names))
}
