package core

import (
	"encoding/binary"
	"fmt"
	"slices"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const testTimeout = 2

// A world runs cores in one goroutine. It records the first violation of safety.
type world struct {
	members   int
	nodes     []*node // the members, and then the twins
	queue     []packet
	passes    func(from, to *node, m *Message) bool // nil passes all
	decided   map[uint64]Digest
	violation string
	starts    byte
}

type packet struct {
	from *node
	Envelope
}

// A node is the Host of a core. A request is one byte, and a batch holds one request.
type node struct {
	*Core
	w         *world
	place, id int
	liar      bool
	ignores   byte // a request that the node never accepts
	refuses   byte // a request that the node finds invalid in a proposal
	waiting   []byte
	disk      []*Message
	decisions []*Message
	saved     int // how many of the decisions are on the disk
	sent      map[[3]uint64]Statement
	left      map[uint64]uint64 // by batch: the highest view that the node has asked for
	rejected  int
}

// signature stands in for ed25519. It differs for each member and statement.
func signature(from int, s Statement) (sig Signature) {
	b := append(sig[:0], byte(from), byte(s.Kind))
	for _, number := range [...]uint64{s.Number, s.View, s.Prepared} {
		b = binary.LittleEndian.AppendUint64(b, number)
	}
	copy(sig[len(b):], s.Digest[:])
	return sig
}

func (n *node) Sign(s Statement) Signature      { return signature(n.id, s) }
func (n *node) Verify(s Statement, v Vote) bool { return v.Signature == signature(v.From, s) }
func (n *node) Valid(data []byte) bool          { return len(data) <= 1 && !slices.Contains(data, n.refuses) }

func (n *node) NextBatch() []byte { return slices.Clone(n.waiting[:min(1, len(n.waiting))]) }

func (n *node) Oldest() uint64 {
	if len(n.waiting) == 0 {
		return 0
	}
	return uint64(n.waiting[0])
}

// newWorld returns a group with empty disks, in which some members run twice.
func newWorld(members int, twins ...int) *world {
	w := &world{members: members, decided: map[uint64]Digest{}}
	for place := range members + len(twins) {
		id := place
		if place >= members {
			id = twins[place-members]
		}
		n := &node{w: w, place: place, id: id, liar: slices.Contains(twins, id)}
		n.sent, n.left = map[[3]uint64]Statement{}, map[uint64]uint64{}
		w.nodes = append(w.nodes, n)
	}
	return w
}

// runningWorld returns a group that has decided the empty batches.
func runningWorld(members int, twins ...int) *world {
	w := newWorld(members, twins...)
	decisions := []*Message{decision(members, 1, new(Batch)), decision(members, 2, new(Batch))}
	for _, n := range w.nodes {
		n.disk = []*Message{unsigned(Statement{Kind: FirstVote, Number: 3})}
		n.decisions, n.saved = decisions, len(decisions)
		n.restart()
	}
	return w
}

func signed(from int, s Statement) Signed { return Signed{s, Vote{from, signature(from, s)}} }

func certificateOf(members int, s Statement) Certificate {
	c := Certificate{View: s.View, Digest: s.Digest}
	for from := range Quorum(members) {
		c.Votes = append(c.Votes, signed(from, s).Vote)
	}
	return c
}

func decision(members int, number uint64, b *Batch) *Message {
	m := unsigned(Statement{Kind: Decision, Number: number})
	m.Batch, m.Certificate = b, certificateOf(members, Statement{Kind: Commit, Number: number, Digest: b.Digest()})
	return m
}

func (n *node) restart() {
	var last Position
	if n.decisions = n.decisions[:n.saved:n.saved]; n.saved > 0 {
		m := n.decisions[n.saved-1]
		last = Position{m.Number, m.Batch.Author, m.Certificate}
	}
	n.w.starts++
	n.Core = New(Config{n.w.members, n.id, testTimeout, Digest{n.w.starts}}, n, last, n.disk)
	n.drive()
}

func (n *node) loseDisk() {
	n.disk, n.saved, n.waiting = nil, 0, nil
	n.restart()
}

func (n *node) applied(request byte) bool {
	return slices.ContainsFunc(n.decisions, func(m *Message) bool { return slices.Contains(m.Batch.Data, request) })
}

func (n *node) submit(request byte) {
	if request != n.ignores && !n.applied(request) && !slices.Contains(n.waiting, request) {
		n.waiting = append(n.waiting, request)
		n.drive()
	}
}

func (n *node) step(m *Message) {
	if m.Kind == Request {
		n.submit(byte(m.Number))
		return
	}
	n.Step(m)
	n.drive()
}

func (n *node) drive() {
	for {
		n.Advance()
		out := n.Take()
		n.rejected += len(out.Rejected)
		if len(out.Save) > 0 {
			n.disk, n.saved = append(n.disk, out.Save...), len(n.decisions)
		}
		for to := 0; out.Forward && to < n.w.members; to++ {
			out.Send = append(out.Send, Envelope{to, unsigned(Statement{Kind: Request, Number: n.Oldest()})})
		}
		for i, e := range out.Send {
			if i == 0 || e.Message != out.Send[i-1].Message {
				n.checkSent(e.Message.Statement)
			}
			n.w.queue = append(n.w.queue, packet{n, e})
		}
		if out.Decision == nil {
			return
		}
		n.apply(out.Decision)
	}
}

func (n *node) apply(m *Message) {
	n.decisions = append(n.decisions, m)
	n.waiting = slices.DeleteFunc(n.waiting, n.applied)
	if n.liar {
		return
	}
	if d, ok := n.w.decided[m.Number]; ok && d != m.Batch.Digest() {
		n.w.fail("disagreement on batch %d", m.Number)
	}
	n.w.decided[m.Number] = m.Batch.Digest()
}

// checkSent checks that the node never contradicts itself, whatever has happened to its disk.
func (n *node) checkSent(s Statement) {
	if s.Kind > ViewChange || s.Number <= EmptyBatches {
		return
	}
	s.Kind = max(s.Kind, Prepare)
	key := [3]uint64{uint64(s.Kind), s.Number, s.View}
	if earlier, ok := n.sent[key]; ok && earlier != s {
		n.w.fail("node %d has signed two statements of kind %d", n.place, s.Kind)
	} else if !ok && s.View < n.left[s.Number] {
		n.w.fail("node %d has voted in a view that it had left", n.place)
	}
	n.sent[key] = s
	if s.Kind == ViewChange {
		n.left[s.Number] = max(n.left[s.Number], s.View)
	}
}

func (w *world) fail(format string, args ...any) {
	if w.violation == "" {
		w.violation = fmt.Sprintf(format, args...)
	}
}

func (w *world) deliver(p packet) {
	for _, to := range w.nodes {
		if to.id == p.To && (w.passes == nil || w.passes(p.from, to, p.Message)) {
			to.step(p.Message)
		}
	}
}

// settle delivers or drops messages until there are none.
func (w *world) settle() {
	for i := 0; i < len(w.queue); i++ {
		w.deliver(w.queue[i])
	}
	w.queue = w.queue[:0]
}

func (n *node) tick() {
	n.Tick()
	n.drive()
}

// run lets time pass. Before each tick, nodes that are behind fetch a decision from each peer.
func (w *world) run(ticks int) {
	for range ticks {
		w.settle()
		for _, n := range w.nodes {
			for _, peer := range w.nodes {
				if len(peer.decisions) > len(n.decisions) {
					w.deliver(packet{peer, Envelope{n.id, peer.decisions[len(n.decisions)]}})
				}
			}
			n.tick()
		}
		w.settle()
	}
}

// expectProgress silences the liars and heals the network. Then all honest nodes must apply a
// request that only one of them gets.
func (w *world) expectProgress(request byte, ticks int) {
	w.passes = func(from, to *node, _ *Message) bool { return !from.liar && !to.liar }
	lacks := func(n *node) bool { return !n.liar && !n.applied(request) }
	w.nodes[slices.IndexFunc(w.nodes, lacks)].submit(request)
	for range ticks {
		if w.run(1); !slices.ContainsFunc(w.nodes, lacks) {
			return
		}
	}
	w.fail("no progress")
}

// in reports whether the node is in a set of places.
func (n *node) in(set int) bool { return set>>n.place&1 == 1 }
