package core

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/draw"
)

// The tests in section_*_test.go check what Ongaro's dissertation, "Consensus: Bridging
// Theory and Practice" (2014), demands. Their names have the numbers of its sections.

// A testNode is a Core that saves at once, unless holdDisk is set, and records its
// messages.
type testNode struct {
	t *testing.T
	*Core
	now      time.Duration
	holdDisk bool
	sent     []Message
	batches  []Batch
}

var testConfig = Config{
	ID: "a", Disk: diskOf("a"), Heartbeat: 100 * time.Millisecond, Election: time.Second, Seed: 7,
	MaxAppendBytes: 1 << 20, MaxInflightMessages: 8, MaxInflightBytes: 8 << 20,
}

// diskOf returns the disk that a node has at first.
func diskOf(node string) uint64 { return draw.Key(1, "disk", node) }

// firstEntry returns the first entry of a group, which registers the disks of all members.
func firstEntry(term uint64, m Membership) Entry {
	r := Registry{Group: 1}
	for _, name := range slices.Sorted(slices.Values(slices.Concat(m.Voters, m.Learners))) {
		r.Disks = append(r.Disks, Disk{name, diskOf(name)})
	}
	data, _ := r.AppendBinary(nil)
	data, _ = m.AppendBinary(data)
	return Entry{Index: 1, Term: term, Kind: EntryDisks, Data: data}
}

// logOf returns entries with the given terms. The first one is that of a group.
func logOf(voters []string, terms ...uint64) (entries []Entry) {
	for i, term := range terms {
		e := Entry{Index: uint64(i) + 1, Term: term, Data: fmt.Appendf(nil, "%d.%d", i+1, term)}
		if i == 0 {
			e = firstEntry(term, Membership{Voters: voters})
		}
		entries = append(entries, e)
	}
	return entries
}

var abc = []string{"a", "b", "c"}

// newTestNode returns the node a of a group a, b, c in a term, with a log of entries with
// the given terms.
func newTestNode(t *testing.T, term uint64, terms ...uint64) *testNode {
	return startTestNode(t, testConfig, State{Hard: HardState{Term: term, Commit: 1}, Entries: logOf(abc, terms...)})
}

func startTestNode(t *testing.T, config Config, state State) *testNode {
	config.Disk = diskOf(config.ID)
	const begin = time.Hour // so that no time is 0 by accident
	c, err := New(config, state, begin)
	require.NoError(t, err)
	s := &testNode{t: t, Core: c, now: begin}
	s.flush()
	return s
}

func (s *testNode) flush() {
	for {
		s.sent = append(s.sent, s.Messages...)
		s.Messages = s.Messages[:0]
		if s.holdDisk {
			return
		}
		b, ok := s.NextBatch()
		if !ok {
			return
		}
		s.batches = append(s.batches, b)
		s.Saved(s.now)
	}
}

// receive delivers a message, and returns the messages that the node sends in response.
func (s *testNode) receive(m Message) []Message {
	s.t.Helper()
	s.sent = nil
	m.To = s.config.ID
	if m.Disk == 0 && (!m.Kind.isRequest() || m.Kind == MsgVote) {
		m.Disk = diskOf(m.From)
	}
	s.Step(s.now, &m)
	s.flush()
	require.NoError(s.t, s.Failure)
	return s.sent
}

// reply is like receive, but expects exactly one message.
func (s *testNode) reply(m Message) Message {
	s.t.Helper()
	said := s.receive(m)
	require.Len(s.t, said, 1, "answers to %s", showMessage(&m))
	require.Equal(s.t, m.From, said[0].To)
	return said[0]
}

func (s *testNode) passElectionTimeout() {
	s.now = s.electionDeadline
	s.Tick(s.now)
	s.flush()
}

// become makes a new node a pre-candidate, a candidate or the leader, with the votes of
// b.
func (s *testNode) become(r Role) *testNode {
	s.t.Helper()
	if r >= PreCandidate {
		s.passElectionTimeout()
	}
	if r >= Candidate {
		s.receive(Message{Kind: MsgPreVoteReply, From: "b", Term: s.term + 1})
	}
	if r >= Leader {
		s.receive(Message{Kind: MsgVoteReply, From: "b", Term: s.term})
	}
	require.Equal(s.t, r, s.role)
	s.sent = nil
	return s
}

// Figure 3.1: "If RPC request or response contains term T > currentTerm: set currentTerm
// = T, convert to follower." "Reply false if term < currentTerm." "If AppendEntries RPC
// received from new leader: convert to follower." Pre-votes (section 9.6) do not change
// the term. Nodes with a leader ignore vote requests (section 4.2.3).
func TestSection3_3_TermsOfAllMessagesInAllRoles(t *testing.T) {
	const (
		same  = 0  // the term does not change
		adopt = +1 // the node enters the term of the message
		next  = +2 // the node starts an election in the next term
	)
	all := []Role{Follower, PreCandidate, Candidate, Leader}
	notLeader := all[:3]
	requests := []MessageKind{MsgAppend, MsgHeartbeat, MsgSnapshot}
	replies := []MessageKind{MsgAppendReply, MsgHeartbeatReply, MsgPreVoteReply, MsgVoteReply}
	tests := []struct {
		rule    string
		kinds   []MessageKind
		offset  int  // term of the message minus that of the node
		reject  bool // Message.Reject
		roles   []Role
		term    int
		becomes string // new role; empty if it does not change
		answer  string // prefix of the reply; empty if there is none
	}{
		{"an earlier leader learns of the term", requests, -1, false, all, same, "", "heartbeat-reply in term %d: you are outdated"},
		{"a vote request of an earlier term", []MessageKind{MsgVote}, -1, false, all, same, "", "vote-reply in term %d: no"},
		{"a pre-vote request for an earlier term", []MessageKind{MsgPreVote}, -1, false, all, same, "", "pre-vote-reply in term %d: no"},
		{"replies of an earlier term are ignored", replies, -1, false, all, same, "", ""},
		{"rejects of an earlier term are ignored", replies, -1, true, all, same, "", ""},
		{"MsgTimeoutNow of an earlier term is ignored", []MessageKind{MsgTimeoutNow}, -1, false, all, same, "", ""},

		{"a heartbeat makes every node a follower", []MessageKind{MsgHeartbeat}, 0, false, notLeader, same, "follower", "heartbeat-reply in term %d: received"},
		{"an append makes every node a follower", []MessageKind{MsgAppend}, 0, false, notLeader, same, "follower", "append-reply in term %d"},
		{"a leader ignores other leaders of its term", requests, 0, false, []Role{Leader}, same, "", ""},
		{"a candidate votes only for itself", []MessageKind{MsgVote}, 0, false, []Role{Candidate, Leader}, same, "", "vote-reply in term %d: no"},
		{"a node without a vote in the term votes", []MessageKind{MsgVote}, 0, false, []Role{Follower, PreCandidate}, same, "follower", "vote-reply in term %d: yes"},
		{"no pre-votes for the present term", []MessageKind{MsgPreVote}, 0, false, all, same, "", "pre-vote-reply in term %d: no"},
		{"MsgTimeoutNow starts an election", []MessageKind{MsgTimeoutNow}, 0, false, notLeader, next, "candidate", "vote in term"},
		{"a leader ignores MsgTimeoutNow", []MessageKind{MsgTimeoutNow}, 0, false, []Role{Leader}, same, "", ""},
		{"rejects of the present term", []MessageKind{MsgVoteReply, MsgPreVoteReply}, 0, true, all, same, "", ""},
		{"votes for a node that is not a candidate", []MessageKind{MsgVoteReply, MsgPreVoteReply}, 0, false, []Role{Follower, Leader}, same, "", ""},
		{"acknowledgements for a node that is not the leader", []MessageKind{MsgAppendReply, MsgHeartbeatReply}, 0, false, notLeader, same, "", ""},

		{"a heartbeat of a later term", []MessageKind{MsgHeartbeat}, +1, false, all, adopt, "follower", "heartbeat-reply in term %d: received"},
		{"an append of a later term", []MessageKind{MsgAppend}, +1, false, all, adopt, "follower", "append-reply in term %d"},
		{"a vote request of a later term", []MessageKind{MsgVote}, +1, false, notLeader, adopt, "follower", "vote-reply in term %d: yes"},
		{"a leader with a quorum ignores vote requests", []MessageKind{MsgVote}, +5, false, []Role{Leader}, same, "", ""},
		{"a reply of a later term", []MessageKind{MsgAppendReply, MsgHeartbeatReply, MsgVoteReply}, +1, false, all, adopt, "follower", ""},
		{"a reject of a later term", replies, +1, true, all, adopt, "follower", ""},
		{"a pre-vote request does not change the term", []MessageKind{MsgPreVote}, +5, false, notLeader, same, "", "pre-vote-reply"},
		{"a leader rejects pre-vote requests", []MessageKind{MsgPreVote}, +5, false, []Role{Leader}, same, "", "pre-vote-reply in term %d: no"},
		{"an unexpected pre-vote does not change the term", []MessageKind{MsgPreVoteReply}, +5, false, all, same, "", ""},
	}
	for _, test := range tests {
		for _, kind := range test.kinds {
			for _, r := range test.roles {
				t.Run(fmt.Sprintf("%s/%s %+d to %s", test.rule, kind, test.offset, r), func(t *testing.T) {
					s := newTestNode(t, 5, 1, 2, 5).become(r)
					before := s.term
					m := Message{Kind: kind, From: "c", Term: uint64(int(s.term) + test.offset), Reject: test.reject}
					if kind == MsgVote || kind == MsgPreVote {
						m.Index, m.LogTerm = 9, s.term // a more up-to-date log
					}
					said := s.receive(m)
					want := map[int]uint64{same: before, adopt: m.Term, next: before + 1}[test.term]
					require.Equal(t, want, s.term, "term")
					becomes := test.becomes
					if becomes == "" {
						becomes = r.String()
					}
					require.Equal(t, becomes, s.role.String())
					if test.answer == "" {
						require.Empty(t, said)
						return
					}
					require.NotEmpty(t, said)
					answer := test.answer
					if slices.Contains([]byte(answer), '%') {
						answer = fmt.Sprintf(answer, s.term)
					}
					require.Contains(t, showMessage(&said[0]), answer)
				})
			}
		}
	}
}

// Section 3.4: "each server will vote for at most one candidate in a given term, on a
// first-come-first-served basis".
func TestSection3_4_OneVoteATerm(t *testing.T) {
	s := newTestNode(t, 5, 1, 2)
	ask := func(from string, term uint64) bool {
		return !s.reply(Message{Kind: MsgVote, From: from, Term: term, Index: 2, LogTerm: 2}).Reject
	}
	require.True(t, ask("b", 6))
	require.False(t, ask("c", 6), "a second candidate of the same term")
	require.True(t, ask("b", 6), "the first candidate again, because the reply may be lost")
	require.True(t, ask("c", 7), "another term")

	// The node remembers the vote after a restart.
	again := startTestNode(t, testConfig, State{Hard: s.batches[len(s.batches)-1].Hard, Entries: logOf(abc, 1, 2)})
	require.True(t, again.reply(Message{Kind: MsgVote, From: "b", Term: 7, Index: 2, LogTerm: 2}).Reject)
	require.False(t, again.reply(Message{Kind: MsgVote, From: "c", Term: 7, Index: 2, LogTerm: 2}).Reject)
}

// Section 3.4: a node that knows the leader of a term does not vote in this term any
// more.
func TestSection3_4_NoVoteIfTheTermHasALeader(t *testing.T) {
	s := newTestNode(t, 5, 1, 2)
	s.receive(Message{Kind: MsgHeartbeat, From: "b", Term: 6})
	s.now += 10 * time.Second
	require.True(t, s.reply(Message{Kind: MsgVote, From: "c", Term: 6, Index: 2, LogTerm: 2}).Reject)
}

// Section 3.4: election timeouts are random, between Config.Election and twice that.
// After a message from the leader, no node waits for less than Config.Election.
func TestSection3_4_ElectionTimeouts(t *testing.T) {
	s := newTestNode(t, 5, 1, 2)
	seen := map[time.Duration]bool{}
	for range 200 {
		s.receive(Message{Kind: MsgVote, From: "b", Term: s.term + 1, Index: 2, LogTerm: 2})
		wait := s.electionDeadline - s.now
		require.GreaterOrEqual(t, wait, s.config.Election)
		require.Less(t, wait, 2*s.config.Election)
		seen[wait] = true
		s.receive(Message{Kind: MsgHeartbeat, From: "b", Term: s.term}) // b has won
		s.now += 3 * s.config.Election
	}
	require.Greater(t, len(seen), 150, "of 200 draws")
}

// The followers of a leader have different timeouts: see electionTimeoutFor.
func TestSection3_4_FollowersHaveDifferentTimeouts(t *testing.T) {
	names := []string{"a", "b", "c", "d", "e", "f", "g"}
	for _, leads := range names {
		for seed := range uint64(50) {
			waits := map[string]time.Duration{}
			for _, name := range names {
				if name == leads {
					continue
				}
				config := testConfig
				config.ID, config.Seed = name, seed
				s := startTestNode(t, config, State{Hard: HardState{Term: 5, Commit: 1}, Entries: logOf(names, 1, 5)})
				s.receive(Message{Kind: MsgHeartbeat, From: leads, Term: 5})
				waits[name] = s.electionDeadline - s.now
				require.GreaterOrEqual(t, waits[name], s.config.Election)
				require.Less(t, waits[name], 2*s.config.Election)
			}
			for x, a := range waits {
				for y, b := range waits {
					// The difference is enough for a round trip.
					require.False(t, x < y && (a-b).Abs() < testConfig.Election/40, "%s waits %v, %s %v, for %s", x, a, y, b, leads)
				}
			}
		}
	}
}

// Figure 3.1, AppendEntries. The receiver is in term 3, and its entries have the terms 1,
// 2, 2, 2.
func TestSection3_5_ConsistencyCheck(t *testing.T) {
	tests := []struct {
		rule       string
		prev, term uint64
		terms      []uint64 // of the entries in the message
		commit     uint64
		ok         bool
		log        []uint64
		committed  uint64
	}{
		{"no entry at prevLogIndex", 5, 2, []uint64{3}, 6, false, []uint64{1, 2, 2, 2}, 1},
		{"another term at prevLogIndex", 4, 3, []uint64{3}, 5, false, []uint64{1, 2, 2, 2}, 1},
		{"new entries at the end", 4, 2, []uint64{3, 3}, 0, true, []uint64{1, 2, 2, 2, 3, 3}, 1},
		{"a conflict removes the entry and all after it", 2, 2, []uint64{3}, 0, true, []uint64{1, 2, 3}, 1},
		{"a conflict in the middle of the message", 2, 2, []uint64{2, 3}, 0, true, []uint64{1, 2, 2, 3}, 1},
		{"equal entries remove nothing, because the message may be old", 1, 1, []uint64{2}, 0, true, []uint64{1, 2, 2, 2}, 1},
		{"an empty message removes nothing", 2, 2, nil, 0, true, []uint64{1, 2, 2, 2}, 1},
		{"the first entries", 0, 0, []uint64{1, 2, 2, 2, 3}, 0, true, []uint64{1, 2, 2, 2, 3}, 1},
		{"the commit index of the leader", 4, 2, []uint64{3, 3}, 5, true, []uint64{1, 2, 2, 2, 3, 3}, 5},
		{"but at most the last entry of the message", 4, 2, []uint64{3}, 9, true, []uint64{1, 2, 2, 2, 3}, 5},
		{"later entries are not verified", 2, 2, nil, 4, true, []uint64{1, 2, 2, 2}, 2},
		{"a rejected message does not change the commit index", 4, 1, nil, 4, false, []uint64{1, 2, 2, 2}, 1},
	}
	for _, test := range tests {
		t.Run(test.rule, func(t *testing.T) {
			s := newTestNode(t, 3, 1, 2, 2, 2)
			m := Message{Kind: MsgAppend, From: "b", Term: 3, Index: test.prev, LogTerm: test.term, Commit: test.commit}
			for i, term := range test.terms {
				e := Entry{Index: test.prev + uint64(i) + 1, Term: term}
				if e.Index == 1 {
					e = logOf(abc, 1)[0]
				}
				m.Entries = append(m.Entries, e)
			}
			reply := s.reply(m)
			require.Equal(t, test.ok, !reply.Reject)
			if test.ok {
				require.Equal(t, test.prev+uint64(len(test.terms)), reply.Index, "matchIndex of the leader")
			}
			var log []uint64
			for _, e := range entriesOf(s.Core, 1, s.LastIndex()) {
				log = append(log, e.Term)
			}
			require.Equal(t, test.log, log)
			require.Equal(t, test.committed, s.commitIndex)
		})
	}
}

// Section 3.5: heartbeats contain the commit index. A follower uses it only for entries
// that are known to equal those of the leader.
func TestSection3_5_HeartbeatCommitsWhatIsVerified(t *testing.T) {
	s := newTestNode(t, 3, 1, 2, 2, 2)
	s.receive(Message{Kind: MsgHeartbeat, From: "b", Term: 3, Commit: 4})
	require.Equal(t, uint64(1), s.commitIndex, "the log of the leader may differ")
	s.receive(Message{Kind: MsgAppend, From: "b", Term: 3, Index: 3, LogTerm: 2})
	s.receive(Message{Kind: MsgHeartbeat, From: "b", Term: 3, Commit: 4})
	require.Equal(t, uint64(3), s.commitIndex)
	// The log of a new leader can differ.
	s.receive(Message{Kind: MsgAppend, From: "b", Term: 3, Index: 4, LogTerm: 2})
	s.receive(Message{Kind: MsgHeartbeat, From: "c", Term: 4, Commit: 4})
	require.Equal(t, uint64(3), s.commitIndex)
}

// Section 3.6.1: a node votes only for a candidate whose log is at least as up-to-date.
// Its own log ends at index 4 with term 3.
func TestSection3_6_1_ElectionRestriction(t *testing.T) {
	tests := []struct {
		index, term uint64
		ok          bool
	}{
		{4, 3, true},
		{5, 3, true},
		{3, 3, false},
		{1, 4, true},
		{4, 4, true},
		{9, 2, false},
		{4, 2, false},
		{0, 0, false},
	}
	for _, test := range tests {
		for kind, replyKind := range map[MessageKind]MessageKind{MsgVote: MsgVoteReply, MsgPreVote: MsgPreVoteReply} {
			t.Run(fmt.Sprintf("%s %d/%d", kind, test.index, test.term), func(t *testing.T) {
				s := newTestNode(t, 5, 1, 2, 3, 3)
				reply := s.reply(Message{Kind: kind, From: "b", Term: 6, Index: test.index, LogTerm: test.term})
				require.Equal(t, replyKind, reply.Kind)
				require.Equal(t, test.ok, !reply.Reject)
				if kind == MsgVote {
					require.Equal(t, uint64(6), s.term, "the node enters the term in any case")
				}
			})
		}
	}
}

// Section 3.6.2: "only log entries from the leader's current term are committed by
// counting replicas".
func TestSection3_6_2_OnlyOwnTermCommitsByCounting(t *testing.T) {
	s := newTestNode(t, 3, 1, 2, 2).become(Leader)
	require.Equal(t, uint64(4), s.LastIndex(), "the first entry of its term")
	ack := func(from string, index uint64) {
		s.receive(Message{Kind: MsgAppendReply, From: from, Term: s.term, Index: index})
	}
	ack("b", 3)
	ack("c", 3)
	require.Equal(t, uint64(1), s.commitIndex, "all three nodes have entry 3")
	ack("b", 4)
	require.Equal(t, uint64(4), s.commitIndex)
	ack("c", 2)
	require.Equal(t, uint64(4), s.commitIndex, "a late acknowledgement")
	ack("c", 99)
	require.Equal(t, uint64(4), s.commitIndex, "a follower cannot acknowledge an entry that does not exist")
	ack("d", 4)
	require.Equal(t, uint64(4), s.commitIndex, "a node that is not a member does not count")
}

// Section 3.8: a node saves its term, its vote and its log before it sends a message that
// depends on them.
func TestSection3_8_PersistsBeforeItAnswers(t *testing.T) {
	s := newTestNode(t, 3, 1, 2, 2)
	s.holdDisk = true
	finish := func() []Message {
		b, ok := s.NextBatch()
		require.True(t, ok)
		require.Empty(t, s.sent, "sent before it was saved")
		_, two := s.NextBatch()
		require.False(t, two, "one batch at a time")
		s.Saved(s.now)
		s.flush()
		s.batches = append(s.batches, b)
		return s.sent
	}
	s.receive(Message{Kind: MsgVote, From: "b", Term: 4, Index: 3, LogTerm: 2})
	require.Len(t, finish(), 1)
	require.Equal(t, HardState{Term: 4, Vote: "b", VoteDisk: diskOf("b"), Commit: 1}, s.batches[0].Hard, "term and vote in one batch")

	s.receive(Message{Kind: MsgAppend, From: "b", Term: 4, Index: 3, LogTerm: 2, Entries: []Entry{{Index: 4, Term: 4}}})
	require.Equal(t, uint64(4), finish()[0].Index)

	// A reject contains the new term, so the term must be saved first.
	s.receive(Message{Kind: MsgAppend, From: "c", Term: 6, Index: 9, LogTerm: 6})
	require.True(t, finish()[0].Reject)

	// A candidate sends its vote requests, and counts its own vote, only after its vote
	// is saved.
	s.sent = nil
	s.passElectionTimeout()
	s.receive(Message{Kind: MsgPreVoteReply, From: "b", Term: 7})
	require.Equal(t, Candidate, s.role)
	require.Len(t, finish(), 2)
	require.Equal(t, "a", s.batches[3].Hard.Vote)
}

// Section 3.8: a follower acknowledges only entries that are saved.
func TestSection3_8_AcknowledgesWhatIsSaved(t *testing.T) {
	s := newTestNode(t, 3, 1, 2)
	s.receive(Message{Kind: MsgHeartbeat, From: "b", Term: 3})
	s.holdDisk = true
	send := func(index uint64) {
		s.receive(Message{Kind: MsgAppend, From: "b", Term: 3, Index: index - 1, LogTerm: max(2, min(index-1, 3)), Entries: []Entry{{Index: index, Term: 3}}})
	}
	send(3)
	_, ok := s.NextBatch()
	require.True(t, ok)
	send(4)
	require.Empty(t, s.sent)
	reply := s.reply(Message{Kind: MsgHeartbeat, From: "b", Term: 3})
	require.Equal(t, [2]uint64{4, 2}, [2]uint64{reply.Index, reply.Hint}, "received, saved")
	s.sent = nil
	s.Saved(s.now)
	s.flush()
	require.Len(t, s.sent, 1)
	require.Equal(t, uint64(3), s.sent[0].Index)
	b, _ := s.NextBatch()
	require.Equal(t, uint64(4), b.Entries[0].Index)
}

// Section 3.10: the transferee must be a voter, and must have the whole log.
func TestSection3_10_Transfer(t *testing.T) {
	s := newTestNode(t, 3, 1, 2).become(Leader)
	s.receive(Message{Kind: MsgAppendReply, From: "c", Term: s.term, Index: s.LastIndex()})
	s.sent = nil
	require.ErrorIs(t, s.TransferLeadership(s.now, "z"), ErrMembership)
	require.NoError(t, s.TransferLeadership(s.now, "a"), "a transfer to itself does nothing")
	require.NoError(t, s.TransferLeadership(s.now, "b"))
	s.flush()
	require.Empty(t, s.sent, "the leader does not know yet what b has")
	require.ErrorIs(t, s.TransferLeadership(s.now, "c"), ErrBusy)
	_, err := s.Propose(s.now, []Entry{{}})
	require.ErrorIs(t, err, ErrBusy)
	_, err = s.Reconfigure(s.now, Membership{Voters: []string{"a", "b"}})
	require.ErrorIs(t, err, ErrBusy)
	said := s.receive(Message{Kind: MsgAppendReply, From: "b", Term: s.term, Index: s.LastIndex()})
	require.True(t, slices.ContainsFunc(said, func(m Message) bool { return m.Kind == MsgTimeoutNow && m.To == "b" }))

	f := newTestNode(t, 3, 1, 2)
	require.ErrorIs(t, f.TransferLeadership(f.now, "b"), ErrNotLeader)
}

// Section 3.10: the transferee starts an election without a pre-vote, and the other nodes
// vote for it although they have a leader.
func TestSection3_10_TransfereeGetsVotesAtOnce(t *testing.T) {
	s := newTestNode(t, 3, 1, 2)
	s.receive(Message{Kind: MsgHeartbeat, From: "b", Term: 3})
	vote := Message{Kind: MsgVote, From: "c", Term: 4, Index: 2, LogTerm: 2}
	require.Empty(t, s.receive(vote), "the node has just heard from its leader")
	require.Equal(t, uint64(3), s.term)
	vote.Force = true
	require.False(t, s.reply(vote).Reject)

	s = newTestNode(t, 3, 1, 2)
	for _, m := range s.receive(Message{Kind: MsgTimeoutNow, From: "b", Term: 3}) {
		require.Equal(t, MsgVote, m.Kind)
		require.True(t, m.Force)
	}
}
