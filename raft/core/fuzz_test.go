package core

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A fuzzRun gives random input to a Core: messages of any kind with any fields, and calls
// that a driver can make. The node may stop with an error. It must not panic or hang, and
// it must not decrease its term or its commit index, or change a committed entry.
type fuzzRun struct {
	t        *testing.T
	bytes    []byte
	core     *Core
	now      time.Duration
	lastRead uint64 // id of the last read
	routine  int    // number of heartbeats for which Step has returned false

	commit, term uint64
	committed    map[uint64]Entry
}

func (m *fuzzRun) byte() byte {
	if len(m.bytes) == 0 {
		return 0
	}
	b := m.bytes[0]
	m.bytes = m.bytes[1:]
	return b
}

// number returns a random number, usually one that is close to a number in the state of
// the node.
func (m *fuzzRun) number() uint64 {
	b := m.byte()
	near := [...]uint64{m.core.term, m.core.commitIndex, m.core.LastIndex(), m.core.log.baseIndex, m.core.leaderState.round, 0, math.MaxUint64, math.MaxInt64}[b&7]
	return near + uint64(b>>3)%9 - 4
}

func (m *fuzzRun) name() string { return string("abcdez"[m.byte()%6]) }

func (m *fuzzRun) message() Message {
	kind, flags := m.byte(), m.byte()
	msg := Message{
		Kind: MessageKind(kind % 14), From: m.name(), To: m.core.config.ID, Term: m.core.term + [...]uint64{0, 0, 0, 0, 0, 1, 9, math.MaxUint64}[flags>>5], // the last one becomes the largest but one
		Group: uint64(kind>>4) % 3, Disk: diskOf("a") + uint64(kind>>6),
		Reject: flags&1 != 0, Force: flags&2 != 0, Index: m.number(), LogTerm: m.number(), Hint: m.number(), Commit: m.number(), Round: m.number(),
	}
	if flags&4 != 0 { // an entry that the log has
		msg.LogTerm, _ = m.core.log.term(msg.Index)
	}
	if msg.Kind == MsgSnapshot {
		msg.Index %= 1 << 60 // indexes without a successor are not supported
	}
	if msg.Kind != MsgAppend {
		return msg
	}
	n := uint64(flags>>3) % 4
	if msg.Index > math.MaxUint64-n {
		n = 0 // a decoder rejects this
	}
	for i := range n {
		e := Entry{Index: msg.Index + i + 1, Term: min(msg.Term, m.number()), Kind: EntryKind(m.byte() % 5)}
		if e.Kind == EntryMembership {
			e.Data, _ = m.membership().AppendBinary(nil)
		}
		if i%3 == 2 {
			e.Data = []byte{m.byte()}
		}
		msg.Entries = append(msg.Entries, e)
	}
	return msg
}

func (m *fuzzRun) membership() (to Membership) {
	for i, b := 0, m.byte(); i < 5; i++ {
		name := string("abcde"[i])
		switch {
		case b&(1<<i) != 0:
			to.Voters = append(to.Voters, name)
		case b&0x80 != 0:
			to.Learners = append(to.Learners, name)
		case b&0x40 != 0:
			to.Outgoing = append(to.Outgoing, name)
		}
	}
	return to
}

// step calls Step. If it returns false, it checks that handleMessage would not have
// changed anything.
func (m *fuzzRun) step(msg *Message) {
	if m.core.Step(m.now, msg) {
		return
	}
	m.routine++
	rested := *m.core
	m.core.handleMessage(msg)
	require.Equal(m.t, rested, *m.core)
}

func (m *fuzzRun) doNext() {
	c := m.core
	switch b := m.byte(); b % 24 {
	default:
		msg := m.message()
		m.step(&msg)
		if b%24 < 5 { // a heartbeat without news
			m.step(&Message{Kind: MsgHeartbeat, From: c.leader, Term: c.term, Commit: m.number(), Hint: m.number()})
		}
	case 10, 11:
		m.winElection()
	case 12, 13:
		m.now = max(m.now, min(c.NextTick(), m.now+10*time.Second))
		c.Tick(m.now)
	case 14:
		m.now += time.Duration(m.byte()) * 5 * time.Millisecond
		c.Tick(m.now)
	case 15:
		_, _ = c.Propose(m.now, []Entry{{Data: []byte{b}}, {}})
	case 16:
		_, _ = c.Reconfigure(m.now, m.membership())
	case 17:
		m.lastRead++
		_ = c.ReadIndex(m.now, m.lastRead)
	case 18:
		_ = c.TransferLeadership(m.now, m.name())
	case 19:
		if i := c.commitIndex; i > c.log.baseIndex { // take a snapshot
			c.SnapshotSaved(c.SnapshotInfo(i))
		}
		c.Compact(m.number())
	case 20, 21:
		if c.OfferedSnapshot.Index == 0 {
			return
		}
		info := c.OfferedSnapshot
		info.Membership = Membership{Voters: []string{"a", "b", "c"}}
		if b&32 == 0 || !c.BeginInstall(m.now, info) {
			c.SnapshotFailed(m.now)
			return
		}
		msg := m.message()
		c.Step(m.now, &msg)
		c.SnapshotInstalled(m.now, info)
	case 22:
		c.LearnCommit(m.now, m.number(), m.number())
	case 23:
		c.Saved(m.now)
	}
}

// winElection makes the node the leader, if it may start an election.
func (m *fuzzRun) winElection() {
	c := m.core
	if c.role == Leader {
		return
	}
	for range 2 { // a batch may be in progress, and the next one has the vote
		if c.role == Follower {
			m.now = max(m.now, c.electionDeadline)
			c.Tick(m.now)
		}
		for _, kind := range []MessageKind{MsgPreVoteReply, MsgVoteReply} {
			term := c.term
			if kind == MsgPreVoteReply {
				term++
			}
			for _, p := range c.peers {
				c.Step(m.now, &Message{Kind: kind, From: p.name, Term: term})
			}
			c.Saved(m.now)
			c.NextBatch()
			c.Saved(m.now)
		}
	}
}

func (m *fuzzRun) check() {
	c := m.core
	require.GreaterOrEqual(m.t, c.term, m.term, "term")
	require.GreaterOrEqual(m.t, c.commitIndex, m.commit, "commit")
	require.LessOrEqual(m.t, c.commitIndex, c.LastIndex(), "the commit index is beyond the log")
	require.GreaterOrEqual(m.t, c.commitIndex+1, c.FirstIndex(), "entries were compacted before they were committed")
	m.term, m.commit = c.term, c.commitIndex
	for i, e := range m.committed {
		if i >= c.FirstIndex() && !equalEntries([]Entry{e}, []Entry{*c.log.entry(i)}) {
			require.Fail(m.t, "a committed entry changed", "%v is %v", e, c.log.entry(i))
		}
	}
	for _, e := range entriesOf(c, c.FirstIndex(), c.commitIndex) {
		m.committed[e.Index] = e
	}
	require.LessOrEqual(m.t, c.disk.lastDurable, c.LastIndex())
	require.True(m.t, c.role != Leader || c.leader == c.config.ID)
	if m.byte()%3 > 0 {
		c.NextBatch()
	}
	if m.byte()%2 > 0 {
		c.Saved(m.now)
	}
	c.Messages, c.Reads, c.LostReads = c.Messages[:0], c.Reads[:0], c.LostReads[:0]
	require.LessOrEqual(m.t, len(c.disk.heldMessages), 60, "there is at most one held message for each node and kind")
}

// runFuzz returns the number of heartbeats for which Step has returned false.
func runFuzz(t *testing.T, data []byte) (rested int) {
	m := &fuzzRun{t: t, bytes: data, now: time.Hour, committed: map[uint64]Entry{}}
	config := testConfig
	config.MaxAppendBytes, config.MaxInflightMessages = 100, 3
	config.Confirmations = true
	state := State{Hard: HardState{Term: 3, Commit: 1}, Entries: logOf(abc, 1, 2, 2)}
	switch b := m.byte(); {
	case b&1 != 0:
		config.Lease = config.Election / 2
		fallthrough
	case b&2 != 0:
		state, config.Voters = State{}, abc
	case b&4 != 0:
		state = State{Hard: HardState{Term: 3, Commit: 1}, Snapshot: SnapshotInfo{Index: 4, Term: 2, Membership: Membership{Voters: abc}}}
	}
	c, err := New(config, state, m.now)
	require.NoError(t, err)
	m.core = c
	for len(m.bytes) > 0 && !c.failed {
		m.doNext()
		m.check()
	}
	return m.routine
}

func randomInput(seed uint64, size int) []byte {
	rnd := rand.New(rand.NewPCG(seed, 9))
	data := make([]byte, size)
	for i := range data {
		data[i] = byte(rnd.Uint32())
	}
	return data
}

func TestRandomInputKeepsInvariants(t *testing.T) {
	rested := 0
	for seed := range uint64(150) {
		if !t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { rested += runFuzz(t, randomInput(seed, 1500)) }) {
			return
		}
	}
	require.NotZero(t, rested)
}

func FuzzCore(f *testing.F) {
	for seed := range uint64(8) {
		f.Add(randomInput(seed, 300))
	}
	f.Fuzz(func(t *testing.T, data []byte) { runFuzz(t, data) })
}
