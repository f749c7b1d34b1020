// Package core is the agreement protocol of package pbft, as a state machine without I/O.
//
// The members agree on one batch at a time, in the phases Propose, Prepare and Commit. Views
// count from 0 for each batch. The primary of view 0 is the author of the previous batch.
//
// A driver calls Step or Tick, and then Advance and Take until there is no new decision.
package core

import "slices"

// EmptyBatches is the number of batches at the beginning that have no data and the author 0.
// No vote for them can contradict another one, so a node with an empty disk may vote.
const EmptyBatches = 2

// maxEarly is how many messages about later batches a node keeps for each sender.
const maxEarly = 8

// A Verifier checks the signatures of members.
type Verifier interface {
	// Verify reports whether the vote is a member's signature of the statement.
	Verify(s Statement, v Vote) bool
}

// A Host has the keys and the waiting requests of a node.
type Host interface {
	Verifier
	// Sign signs with the key of this node. Equal statements get equal signatures.
	Sign(s Statement) Signature
	// Oldest identifies the oldest waiting requests, which fit into one batch. It returns the
	// same number until all of them are decided, and 0 if no request waits.
	Oldest() uint64
	// NextBatch returns the data of a new batch, which begins with the oldest request.
	NextBatch() []byte
	// Valid reports whether the data of a batch may be decided. Honest nodes may differ in this.
	Valid(data []byte) bool
}

// Config describes one node.
type Config struct {
	Members int    // how many there are
	Self    int    // from 0
	Timeout int    // of view 0, in ticks; at least 2
	Nonce   Digest // a random number that differs for each start
}

// A Position describes the last decided batch.
type Position struct {
	Number      uint64
	Author      int
	Certificate Certificate
}

// An Envelope is a message with its receiver.
type Envelope struct {
	To      int
	Message *Message
}

// Output is what the driver has to do, in the order of the fields.
type Output struct {
	// Save must be durable, with all earlier decisions, before Send is sent.
	Save []*Message
	Send []Envelope
	// Decision is applied before the next call. It may be saved with the next records.
	Decision *Message
	Forward  bool  // send the oldest waiting requests to all members
	Rejected []int // the sender of each message that no honest member sends
}

// A Core is the state of one node.
type Core struct {
	config Config
	host   Host
	quorum int
	last   Position
	round
	early [][]*Message // by sender; not yet checked
	out   Output

	firstVote uint64 // 0 until a quorum has reported
	reported  []int  // the members that have answered the Probe
	highest   uint64 // the highest decision that they have proved

	oldest uint64 // the requests for which the timer runs
	age    int    // ticks since they became the oldest, or since the primary changed
	grace  int    // ticks that are added to each time-out
}

// A round is the state of the agreement on one batch.
type round struct {
	view          uint64
	accepted      *Message // the proposal for which the node has voted in this view
	prepared      Certificate
	preparedBatch *Batch
	// latest has, by kind and sender, the checked message with the highest view.
	latest [ViewChange + 1][MaxMembers]*Message
	// invalid says, by sender, that Host.Valid has refused the data of the latest proposal.
	invalid      [MaxMembers]bool
	invalidTicks int    // for which the proposal of this view has been invalid and unconfirmed
	invalidViews uint64 // that the node has left for that reason
	elapsed      int    // ticks for which the timer of this view has run
	ticks        int    // all ticks in this view
}

// New returns a node that continues after a decision, with the records that it has saved.
func New(config Config, host Host, last Position, records []*Message) *Core {
	c := &Core{config: config, host: host, quorum: Quorum(config.Members), last: last}
	c.early = make([][]*Message, config.Members)
	for _, record := range records {
		if record.Kind == FirstVote || record.Number == c.number() {
			c.applyRecord(record)
		}
	}
	c.repeat()
	return c
}

// Last returns the last decision.
func (c *Core) Last() Position { return c.last }

// View returns the view of the next batch.
func (c *Core) View() uint64 { return c.view }

// Primary returns the primary of the present view.
func (c *Core) Primary() int { return c.primaryOf(c.view) }

func (c *Core) number() uint64 { return c.last.Number + 1 }

func (c *Core) primaryOf(view uint64) int {
	n := c.config.Members
	return (c.last.Author + int(view%uint64(n))) % n
}

// Take returns the output since the last call.
func (c *Core) Take() Output {
	out := c.out
	c.out = Output{}
	return out
}

// Step handles a message. The driver has checked that m.From is the member that has sent it.
func (c *Core) Step(m *Message) {
	switch m.Kind {
	case Probe:
		c.answerProbe(m)
	case Report:
		c.receiveReport(m)
	case Decision:
		if m.Number == c.number() && c.check(m, c.validDecision(m)) {
			c.decide(m.Batch, m.Certificate)
		}
	case Propose, Prepare, Commit, ViewChange:
		c.receiveVote(m)
	default:
		c.check(m, false)
	}
}

func (c *Core) receiveVote(m *Message) {
	if m.From == c.config.Self || m.Number < c.number() {
		return
	}
	if m.Number > c.number() {
		queue := c.early[m.From]
		if len(queue) == maxEarly {
			queue = slices.Delete(queue, 0, 1)
		}
		c.early[m.From] = append(queue, m)
		return
	}
	if m.Kind == Prepare && c.preparedBatch != nil && m.View <= c.prepared.View {
		return // saves the check of a signature
	}
	if !c.isNew(m) || !c.check(m, c.validVote(m)) {
		return
	}
	c.keep(m)
	if m.Kind == Propose {
		c.invalid[m.From] = !c.check(m, c.validData(m))
	}
}

func (c *Core) isNew(m *Message) bool {
	known := c.latest[m.Kind][m.From]
	return known == nil || known.View < m.View
}

func (c *Core) keep(m *Message) {
	if c.isNew(m) {
		c.latest[m.Kind][m.From] = m
	}
	if m.Kind == Propose {
		c.keep(&Message{Signed: asPrepare(m.Signed)})
	}
}

// Advance does all that has become possible, up to the next decision.
func (c *Core) Advance() {
	if c.out.Decision != nil {
		return
	}
	for from, queue := range c.early {
		c.early[from] = nil
		for _, m := range queue {
			c.receiveVote(m)
		}
	}
	c.watchOldest()
	if c.mayVote() {
		c.changeView()
		c.propose()
		c.prepare()
		c.commit()
	}
	c.checkDecision()
}

// SkipTo continues after a later decision, whose state the driver has restored.
func (c *Core) SkipTo(p Position) {
	if p.Author != c.last.Author || p.Number <= EmptyBatches {
		c.age = 0 // a new primary gets a whole time-out
	}
	c.last, c.round = p, round{}
}

func (c *Core) sign(s Statement) Signed {
	return Signed{s, Vote{c.config.Self, c.host.Sign(s)}}
}

// save is the only way to change what must survive a restart.
func (c *Core) save(record *Message) {
	c.out.Save = append(c.out.Save, record)
	c.applyRecord(record)
}

// applyRecord changes the state, and signs the message that follows from the record.
func (c *Core) applyRecord(r *Message) {
	switch r.Kind {
	case FirstVote:
		c.firstVote = r.Number
	case Propose:
		c.enterView(r.View)
		c.accepted = r
		c.keep(r)
		if r.From != c.config.Self {
			c.keep(&Message{Signed: c.sign(asPrepare(r.Signed).Statement)})
		}
	case Commit:
		if c.accepted != nil {
			c.prepared, c.preparedBatch = r.Certificate, c.accepted.Batch
			c.keep(&Message{Signed: c.sign(r.Statement)})
		}
	case ViewChange:
		c.enterView(r.View)
		s := r.Statement
		if c.preparedBatch != nil {
			s.Prepared, s.Digest = c.prepared.View+1, c.prepared.Digest
		}
		c.keep(&Message{Signed: c.sign(s), Batch: c.preparedBatch, Certificate: c.prepared})
	}
}

func (c *Core) enterView(view uint64) {
	if view > c.view {
		c.view, c.accepted = view, nil
		c.elapsed, c.ticks, c.invalidTicks = 0, 0, 0
	}
}

// broadcast sends the node's latest message of a kind. Only members that need a batch get it.
func (c *Core) broadcast(kind Kind) {
	m := c.latest[kind][c.config.Self]
	if m == nil {
		return
	}
	for to := range c.config.Members {
		vote := c.latest[Prepare][to]
		switch {
		case to == c.config.Self:
		case kind == Propose && (m.View < c.view || vote != nil && vote.View >= m.View):
		case kind == ViewChange && to != c.primaryOf(m.View):
			c.send(to, &Message{Signed: m.Signed})
		default:
			c.send(to, m)
		}
	}
}

func (c *Core) send(to int, m *Message) { c.out.Send = append(c.out.Send, Envelope{to, m}) }

func unsigned(s Statement) *Message { return &Message{Signed: Signed{Statement: s}} }

// asPrepare returns the vote that the signature of a proposal stands for.
func asPrepare(s Signed) Signed {
	s.Kind = Prepare
	return s
}
