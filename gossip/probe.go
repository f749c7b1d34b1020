package gossip

import (
	"slices"
	"time"
)

// A probe finds out whether a member can be reached: first by a ping, then in rounds
// in which the observers of the member try as well.
type probe struct {
	target      *peer
	incarnation uint64 // of the target when the probe began
	acked       bool
	deadline    time.Duration
	rounds      []probeRound // oldest first
}

// maxOpenRounds is the number of rounds for which late answers still count. Over a long link,
// every answer comes after the next round has begun.
const maxOpenRounds = 32

// appendRound appends a round, and drops the oldest one beyond maxOpenRounds.
func appendRound[R probeRound | pingAttempt](rounds []R, r R) []R {
	return append(rounds[max(0, len(rounds)+1-maxOpenRounds):], r)
}

// A probeRound is one question to the observers of a member.
type probeRound struct {
	seq       uint64
	askedAt   time.Duration
	observers []*peer
	replies   []reply // by observer
}

// A reply is what an observer has said about the target of a probe.
type reply byte

const (
	noReply reply = iota
	reached
	notReached
)

// probeNext pings the next of the members that this node monitors.
func (c *core) probeNext() {
	if c.now < c.nextProbe {
		return
	}
	c.nextProbe = c.now + c.interval
	subjects := c.subjects()
	if len(subjects) == 0 || c.self.state == left {
		return
	}
	c.nextSubject++
	target := subjects[c.nextSubject%len(subjects)]
	if slices.ContainsFunc(c.probes, func(p *probe) bool { return p.target == target }) {
		return
	}
	c.ping(target)
	c.probes = append(c.probes, &probe{target: target, incarnation: target.incarnation, deadline: c.now + c.replyTimeout})
}

// checkProbes ends the probes that have a result and starts a new round for the
// others.
func (c *core) checkProbes() {
	c.probes = slices.DeleteFunc(c.probes, func(p *probe) bool {
		if c.now < p.deadline {
			return false
		}
		if p.acked || p.target.state != alive || p.target.incarnation != p.incarnation || c.finishRound(p) {
			return true
		}
		c.startRound(p)
		return false
	})
}

// startRound asks the observers of the target whether they can reach it.
func (c *core) startRound(p *probe) {
	r := probeRound{seq: c.ping(p.target), askedAt: c.now, observers: c.observers(p.target)}
	r.replies = make([]reply, len(r.observers))
	p.rounds, p.deadline = appendRound(p.rounds, r), c.now+c.replyTimeout
	for _, observer := range r.observers {
		c.send(observer.name, &message{kind: pingReq, seq: r.seq, about: p.target.name})
	}
}

// finishRound looks for a result, beginning with the latest round. It suspects the target if a
// majority of this node and the observers of one round could not reach it. A missing reply is
// not a vote: the observer may be the one with the problem, or this node. finishRound reports
// whether the probe is over.
func (c *core) finishRound(p *probe) bool {
	for _, r := range slices.Backward(p.rounds) {
		unreached := 1
		for i, observer := range r.observers {
			if r.replies[i] == notReached {
				unreached++
			}
			if observer.lastMessageAt < r.askedAt {
				observer.silent = true
			}
		}
		if unreached >= 2 && 2*unreached > len(r.observers)+1 {
			c.set(p.target, &entry{name: p.target.name, incarnation: p.incarnation, state: suspect})
			return true
		}
		if slices.Contains(r.replies, reached) {
			return true
		}
	}
	return false
}

// handleAck handles the answer to a ping. Probes, indirect probes and the ping round may wait
// for it.
func (c *core) handleAck(from string, m *message) {
	for _, p := range c.probes {
		p.acked = p.acked || p.target.name == from
	}
	c.indirectProbes = slices.DeleteFunc(c.indirectProbes, func(p indirectProbe) bool {
		if p.target.name == from {
			c.sendPingReqReply(p, true)
		}
		return p.target.name == from
	})
	c.pingRound.recordAck(from, m.seq)
	c.checkPingRound()
	c.pullFrom(from, m)
}

// handlePingReqReply records what an observer says in one of the open rounds.
func (c *core) handlePingReqReply(from string, m *message) {
	for _, p := range c.probes {
		for _, r := range p.rounds {
			if p.target.name != m.about || r.seq != m.seq {
				continue
			}
			if i := slices.Index(r.observers, c.peers[from]); i >= 0 {
				r.replies[i] = notReached
				if m.reached {
					r.replies[i] = reached
				}
			}
		}
	}
}

// An indirectProbe pings a member at the request of another node.
type indirectProbe struct {
	asker    string
	seq      uint64
	target   *peer
	repeatAt time.Duration // of the second ping; 0 after it
	deadline time.Duration
}

// maxIndirectProbes bounds how many indirect probes a node works on at once.
const maxIndirectProbes = 1024

func (p *indirectProbe) dueAt() time.Duration {
	if p.repeatAt > 0 {
		return p.repeatAt
	}
	return p.deadline
}

// handlePingReq pings the member that the request names. A node that does not know it
// does not answer.
func (c *core) handlePingReq(from string, m *message) {
	target := c.peers[m.about]
	if target == nil || len(c.indirectProbes) >= maxIndirectProbes {
		return
	}
	c.ping(target)
	c.indirectProbes = append(c.indirectProbes, indirectProbe{
		asker: from, seq: m.seq, target: target,
		repeatAt: c.now + c.replyTimeout*4/10, deadline: c.now + c.replyTimeout*8/10,
	})
}

// checkIndirectProbes repeats the pings of indirect probes and answers those whose time is over.
func (c *core) checkIndirectProbes() {
	c.indirectProbes = slices.DeleteFunc(c.indirectProbes, func(p indirectProbe) bool {
		if c.now >= p.deadline {
			c.sendPingReqReply(p, false)
		}
		return c.now >= p.deadline
	})
	for i := range c.indirectProbes {
		if p := &c.indirectProbes[i]; p.repeatAt > 0 && c.now >= p.repeatAt {
			c.ping(p.target)
			p.repeatAt = 0
		}
	}
}

func (c *core) sendPingReqReply(p indirectProbe, reached bool) {
	c.send(p.asker, &message{kind: pingReqReply, seq: p.seq, about: p.target.name, reached: reached})
}
