package core

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A script runs several Cores without clocks and goroutines. Each command says what
// happens next: which message arrives, which timer fires, when a disk has saved. The
// script records what the nodes send, save and commit, and checks the properties of
// figure 3.2 after every command.
type script struct {
	t            *testing.T
	config       Config // for new nodes
	now          time.Duration
	names        []string
	nodes        map[string]*scriptNode
	inTransit    []Message // messages, in the order in which they were sent
	disconnected map[string]bool
	lose         func(m *Message) bool // if not nil, it chooses messages that are lost
	changesOnly  bool
	trace        strings.Builder
	line         string // the present command

	leaders     map[uint64]string // by term
	committed   map[uint64]Entry
	reads       map[uint64]string // answers, by id
	lowestReads map[uint64]uint64 // the commit index at the start of each read
}

// A scriptNode is a Core with its saved state.
type scriptNode struct {
	name    string
	config  Config
	core    *Core // nil after a crash
	disk    State
	manual  bool   // batches wait for the command "save"
	writing *Batch // the batch that is being saved; nil if none

	// The latest state in the trace.
	lastTrace string
	commit    uint64
	fetch     SnapshotInfo
	failed    bool
}

func newScript(t *testing.T) *script {
	s := &script{
		t: t, nodes: map[string]*scriptNode{}, disconnected: map[string]bool{},
		config: Config{
			Heartbeat: 100 * time.Millisecond, Election: time.Second, Seed: 1,
			MaxAppendBytes: 1 << 20, MaxInflightMessages: 8, MaxInflightBytes: 8 << 20,
		},
		leaders: map[uint64]string{}, committed: map[uint64]Entry{}, reads: map[uint64]string{}, lowestReads: map[uint64]uint64{},
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("at %q, after\n%s", s.line, s.trace.String())
		}
	})
	return s
}

func (s *script) tracef(format string, args ...any) {
	if !s.changesOnly {
		fmt.Fprintf(&s.trace, "    "+format+"\n", args...)
	}
}

// node returns the node with a name.
func (s *script) node(name string) *scriptNode {
	a := s.nodes[name]
	require.NotNil(s.t, a, "no server %q", name)
	return a
}

// core returns the Core of a node, which must be running.
func (s *script) core(name string) *Core {
	c := s.node(name).core
	require.NotNil(s.t, c, "server %q is down", name)
	return c
}

// add adds a node that starts from a saved state.
func (s *script) add(name string, voters, learners []string, state State) *scriptNode {
	config := s.config
	config.ID, config.Disk, config.Voters, config.Learners = name, diskOf(name), voters, learners
	a := &scriptNode{name: name, config: config, disk: state}
	if s.nodes[name] == nil {
		s.names = append(s.names, name)
	}
	s.nodes[name] = a
	s.start(a)
	return a
}

func (s *script) start(a *scriptNode) {
	state := a.disk
	state.Entries = slices.Clone(state.Entries)
	c, err := New(a.config, state, s.now)
	require.NoError(s.t, err)
	a.core, a.writing, a.lastTrace, a.commit, a.fetch, a.failed = c, nil, "", c.commitIndex, SnapshotInfo{}, false
	s.flush(a)
}

// flush does what a driver does after each call.
func (s *script) flush(a *scriptNode) {
	for c := a.core; ; {
		s.traceChanges(a)
		for i := range c.Messages {
			s.send(a, c.Messages[i])
		}
		c.Messages = c.Messages[:0]
		for _, r := range c.Reads {
			s.reads[r.ID] = fmt.Sprint(r.Index)
			require.GreaterOrEqual(s.t, r.Index, s.lowestReads[r.ID], "read %d misses what was committed before it began", r.ID)
			s.tracef("%s answers read %d from index %d on", a.name, r.ID, r.Index)
		}
		for _, id := range c.LostReads {
			s.reads[id] = "lost"
			s.tracef("%s gives up read %d", a.name, id)
		}
		c.Reads, c.LostReads = c.Reads[:0], c.LostReads[:0]
		if a.writing != nil {
			break
		}
		b, ok := c.NextBatch()
		if !ok {
			break
		}
		a.writing = &b
		if a.manual {
			s.tracef("%s begins to save %s", a.name, showBatch(&b))
			break
		}
		s.tracef("%s saves %s", a.name, showBatch(&b))
		a.save(s.t)
		c.Saved(s.now)
	}
	s.check()
}

// save saves the present batch.
func (a *scriptNode) save(t *testing.T) {
	b, d := a.writing, &a.disk
	a.writing = nil
	require.GreaterOrEqual(t, b.Hard.Term, d.Hard.Term, "%s saves an older term", a.name)
	if b.Hard.Term == d.Hard.Term && d.Hard.Vote != "" {
		require.Equal(t, d.Hard.Vote, b.Hard.Vote, "%s changes its vote in term %d", a.name, b.Hard.Term)
	}
	d.Hard = b.Hard
	if b.ResetTo != 0 {
		require.Equal(t, d.Snapshot.Index+1, b.ResetTo, "%s restarts its log elsewhere than behind the snapshot", a.name)
		d.Entries = nil
	}
	if len(b.Entries) == 0 {
		return
	}
	first := b.Entries[0].Index
	d.Entries = slices.DeleteFunc(d.Entries, func(e Entry) bool { return e.Index >= first })
	end := d.Snapshot.Index
	if n := len(d.Entries); n > 0 {
		end = d.Entries[n-1].Index
	}
	require.GreaterOrEqual(t, end+1, first, "%s leaves a gap in the saved log", a.name)
	d.Entries = append(d.Entries, b.Entries...)
}

// holds reports whether the node has saved an entry, or a snapshot that contains it.
func (a *scriptNode) holds(index, term uint64) bool {
	return index <= a.disk.Snapshot.Index || slices.ContainsFunc(a.disk.Entries, func(e Entry) bool { return e.Index == index && e.Term == term })
}

// send adds a message to inTransit. It checks that the node has saved everything that the
// message promises (figure 3.1: "updated on stable storage before responding").
func (s *script) send(a *scriptNode, m Message) {
	s.tracef("%s -> %s: %s", a.name, m.To, showMessage(&m))
	hard := a.disk.Hard
	require.Equal(s.t, a.name, m.From)
	switch {
	case m.Kind == MsgPreVote || m.Kind == MsgPreVoteReply:
	case m.Kind == MsgVoteReply && !m.Reject && hard.Term == m.Term:
		require.Equal(s.t, m.To, hard.Vote, "%s granted a vote that it has not saved", a.name)
	case m.Kind == MsgVote && hard.Term == m.Term:
		require.Equal(s.t, a.name, hard.Vote, "%s asks for votes before it has saved its own", a.name)
	default:
		require.GreaterOrEqual(s.t, hard.Term, m.Term, "%s speaks of a term that it has not saved", a.name)
	}
	if m.Kind == MsgAppendReply && !m.Reject && m.Term == a.core.term {
		if term, held := a.core.log.term(m.Index); held {
			require.True(s.t, a.holds(m.Index, term), "%s acknowledged entry %d/%d, which it has not saved", a.name, m.Index, term)
		}
	}
	if s.lose != nil && s.lose(&m) {
		return
	}
	if s.nodes[m.To] != nil && !s.disconnected[m.From+">"+m.To] {
		s.inTransit = append(s.inTransit, m)
	}
}

// take removes the first message between two nodes. An empty name matches all nodes.
func (s *script) take(from, to string) (m Message, ok bool) {
	i := slices.IndexFunc(s.inTransit, func(m Message) bool { return (from == "" || m.From == from) && (to == "" || m.To == to) })
	if i < 0 {
		return Message{}, false
	}
	m = s.inTransit[i]
	s.inTransit = slices.Delete(s.inTransit, i, i+1)
	return m, true
}

func (s *script) drop(from, to string) bool {
	_, ok := s.take(from, to)
	return ok
}

// deliver delivers the first message between two nodes, and reports whether there was
// one.
func (s *script) deliver(from, to string) bool {
	m, ok := s.take(from, to)
	if !ok {
		return false
	}
	a := s.nodes[m.To]
	if a.core == nil || s.disconnected[m.From+">"+m.To] {
		return true
	}
	if !s.changesOnly {
		fmt.Fprintf(&s.trace, "  %s gets %s of %s\n", a.name, m.Kind, m.From)
	}
	a.core.Step(s.now, &m)
	s.flush(a)
	return true
}

func (s *script) deliverAll() {
	for range 20_000 {
		if !s.deliver("", "") {
			return
		}
	}
	require.Fail(s.t, "messages without end")
}

// run lets time pass. Messages arrive at once, and timers fire when they are due.
func (s *script) run(d time.Duration) {
	end := s.now + d
	for range 20_000 {
		s.deliverAll()
		var next *scriptNode
		for _, name := range s.names {
			a := s.nodes[name]
			if a.core != nil && (next == nil || a.core.NextTick() < next.core.NextTick()) {
				next = a
			}
		}
		if next == nil || next.core.NextTick() > end {
			s.now = end
			return
		}
		s.now = max(s.now, next.core.NextTick())
		next.core.Tick(s.now)
		s.flush(next)
	}
	require.Fail(s.t, "clocks that are always due")
}

// traceChanges writes the changes of a node to the trace.
func (s *script) traceChanges(a *scriptNode) {
	c, terse := a.core, s.changesOnly
	s.changesOnly = false // changes are always in the trace
	defer func() { s.changesOnly = terse }()
	said := fmt.Sprintf("%s in term %d", c.role, c.term)
	switch {
	case c.role == Follower && c.leader != "":
		said = fmt.Sprintf("follower of %s in term %d", c.leader, c.term)
	case c.role == Follower && c.vote != "":
		said += ", its vote is " + c.vote + "'s"
	}
	if said != a.lastTrace {
		a.lastTrace = said
		s.tracef("%s: %s", a.name, said)
	}
	if c.failed && !a.failed {
		a.failed = true
		s.tracef("%s stops", a.name)
	}
	if c.OfferedSnapshot.Index != a.fetch.Index {
		a.fetch = c.OfferedSnapshot
		if c.OfferedSnapshot.Index > 0 {
			s.tracef("%s is to fetch the snapshot at %d/%d", a.name, c.OfferedSnapshot.Index, c.OfferedSnapshot.Term)
		}
	}
	require.GreaterOrEqual(s.t, c.commitIndex, a.commit, "%s lowers its commit index", a.name)
	require.LessOrEqual(s.t, c.commitIndex, c.LastIndex(), "%s commits what it does not hold", a.name)
	if c.commitIndex > a.commit {
		entries := entriesOf(c, a.commit+1, c.commitIndex)
		a.commit = c.commitIndex
		if len(entries) > 0 {
			s.tracef("%s commits %s", a.name, showEntries(entries))
		}
		for _, e := range entries {
			if known, ok := s.committed[e.Index]; ok {
				require.Equal(s.t, known, e, "State Machine Safety: %s commits another entry", a.name)
			}
			s.committed[e.Index] = e
		}
	}
}

// entriesOf returns the entries of a node from one index to another.
func entriesOf(c *Core, from, to uint64) (entries []Entry) {
	for i := max(from, c.FirstIndex()); i <= min(to, c.LastIndex()); {
		piece := c.Entries(i, to, 1<<20)
		entries = append(entries, piece...)
		i += uint64(len(piece))
	}
	return entries
}

// equalEntries reports whether entries are equal. It is much faster than require.Equal.
func equalEntries(a, b []Entry) bool {
	return slices.EqualFunc(a, b, func(x, y Entry) bool {
		return x.Index == y.Index && x.Term == y.Term && x.Kind == y.Kind && bytes.Equal(x.Data, y.Data)
	})
}

// check checks the properties of figure 3.2.
func (s *script) check() {
	for _, name := range s.names {
		c := s.nodes[name].core
		if c == nil {
			continue
		}
		if c.role == Leader {
			known, ok := s.leaders[c.term]
			require.True(s.t, !ok || known == name, "Election Safety: %s and %s lead in term %d", known, name, c.term)
			s.leaders[c.term] = name
			for i, e := range s.committed {
				if term, _ := c.log.term(i); i >= c.FirstIndex() && e.Term < c.term {
					require.Equal(s.t, e.Term, term, "Leader Completeness: %s leads term %d without entry %d/%d", name, c.term, i, e.Term)
				}
			}
		}
		for _, other := range s.names {
			if d := s.nodes[other].core; d != nil && other > name {
				s.checkMatching(name, other, c, d)
			}
		}
	}
}

// checkMatching checks the Log Matching property for two logs.
func (s *script) checkMatching(name, other string, c, d *Core) {
	from, to := max(c.FirstIndex(), d.FirstIndex()), min(c.LastIndex(), d.LastIndex())
	if from > to {
		return
	}
	a, b := entriesOf(c, from, to), entriesOf(d, from, to)
	for equal, i := false, len(a)-1; i >= 0; i-- {
		equal = equal || a[i].Term == b[i].Term
		if equal {
			require.True(s.t, equalEntries(a[i:i+1], b[i:i+1]), "Log Matching: %s and %s have %v and %v below an entry that is the same", name, other, a[i], b[i])
		}
	}
}
