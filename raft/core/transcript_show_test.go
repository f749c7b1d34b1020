package core

import (
	"fmt"
	"slices"
	"strings"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft/internal/decode"
)

// expect checks what the dissertation demands. Unlike the trace, -update does not change
// it.
//
//	expect leader a | leader none        the only leader of the highest term
//	expect role a candidate
//	expect term a 3 | vote a b | commit a 5 | last a 7 | stable a 5
//	expect log a 1,1,2,3                 the terms of the entries
//	expect members a b c | d             the membership of a
//	expect read 7 5 | waiting | lost | refused
//	expect sent a->b vote                such a message is in transit; "not sent" for the opposite
//	expect failed a
func (s *script) expect(args []string) {
	what, name := args[0], args[1]
	rest := strings.Join(args[2:], " ")
	switch what {
	case "leader":
		require.Equal(s.t, name, s.leader())
		return
	case "read":
		require.Equal(s.t, rest, s.reads[s.number(name)], "read %s", name)
		return
	case "sent":
		require.True(s.t, s.sent(name, rest), "no %s on its way %s", rest, name)
		return
	case "not":
		require.False(s.t, s.sent(args[2], args[3]), "a %s is on its way %s", args[3], args[2])
		return
	}
	c := s.core(name)
	var got string
	switch what {
	case "role":
		got = c.role.String()
	case "term":
		got = fmt.Sprint(c.term)
	case "vote":
		got = c.vote
	case "commit":
		got = fmt.Sprint(c.commitIndex)
	case "last":
		got = fmt.Sprint(c.LastIndex())
	case "stable":
		got = fmt.Sprint(c.disk.lastDurable)
	case "log":
		var terms []string
		for _, e := range entriesOf(c, c.FirstIndex(), c.LastIndex()) {
			terms = append(terms, fmt.Sprint(e.Term))
		}
		got = strings.Join(terms, ",")
	case "members":
		got = strings.Join(c.Membership().Voters, " ")
		if l := c.Membership().Learners; len(l) > 0 {
			got += " | " + strings.Join(l, " ")
		}
		if c.Membership().isJoint() {
			got += " & " + strings.Join(c.Membership().Outgoing, " ")
		}
	case "failed":
		require.True(s.t, c.failed, "%s goes on", name)
		return
	default:
		require.Fail(s.t, "no such expectation", what)
	}
	require.Equal(s.t, rest, got, "%s of %s", what, name)
}

// leader returns the leader of the highest term among the running nodes, or "none".
func (s *script) leader() string {
	best := "none"
	for _, name := range s.names {
		if c := s.nodes[name].core; c != nil && c.role == Leader && (best == "none" || c.term > s.core(best).term) {
			best = name
		}
	}
	return best
}

func (s *script) sent(link, kind string) bool {
	return slices.ContainsFunc(s.inTransit, func(m Message) bool { return m.From+"->"+m.To == link && m.Kind.String() == kind })
}

func showEntries(entries []Entry) string {
	if len(entries) == 0 {
		return "nothing"
	}
	var parts []string
	for _, e := range entries {
		text := string(e.Data)
		switch e.Kind {
		case EntryNoop:
			text = "noop"
		case EntryMembership:
			var m Membership
			if err := m.UnmarshalBinary(e.Data); err != nil {
				text = err.Error()
			} else {
				text = showMembership(m)
			}
		case EntryDisks:
			text = showDisks(&e)
		}
		parts = append(parts, fmt.Sprintf("%d/%d %s", e.Index, e.Term, text))
	}
	return strings.Join(parts, ", ")
}

// showDisks returns the membership of a first entry, and for a later one the nodes whose
// disks are registered. A star marks a disk that has replaced the first one.
func showDisks(e *Entry) string {
	var r Registry
	data := decode.Reader{Rest: e.Data}
	if err := r.read(&data); err != nil {
		return err.Error()
	}
	text := "disks"
	for _, d := range r.Disks {
		text += " " + d.Node
		if d.ID != diskOf(d.Node) {
			text += "*"
		}
	}
	var m Membership
	if e.Index == 1 && m.UnmarshalBinary(data.Rest) == nil {
		text = showMembership(m) + " " + text
	}
	return text
}

func showMembership(m Membership) string {
	text := "{" + strings.Join(m.Voters, " ")
	if len(m.Learners) > 0 {
		text += " | " + strings.Join(m.Learners, " ")
	}
	text += "}"
	if m.isJoint() {
		text += " and {" + strings.Join(m.Outgoing, " ") + "}"
	}
	return text
}

func showBatch(b *Batch) string {
	text := fmt.Sprintf("term %d", b.Hard.Term)
	if b.Hard.Vote != "" {
		text += ", vote " + b.Hard.Vote
	}
	if b.ResetTo > 0 {
		text += fmt.Sprintf(", a new log from %d on", b.ResetTo)
	}
	if len(b.Entries) > 0 {
		text += "; " + showEntries(b.Entries)
	}
	return text
}

// showMessage returns the text for a message. Positions in the log are written as
// index/term.
func showMessage(m *Message) string {
	head := fmt.Sprintf("%s in term %d", m.Kind, m.Term)
	switch m.Kind {
	case MsgAppend:
		text := fmt.Sprintf("%s after %d/%d: %s", head, m.Index, m.LogTerm, showEntries(m.Entries))
		return text + fmt.Sprintf(" (commit %d, round %d)", m.Commit, m.Round)
	case MsgAppendReply:
		if m.Reject {
			return fmt.Sprintf("%s: not after %d, perhaps after %d/%d (round %d)", head, m.Index, m.Hint, m.LogTerm, m.Round)
		}
		return fmt.Sprintf("%s: saved to %d (round %d)", head, m.Index, m.Round)
	case MsgHeartbeat:
		if m.Hint > 0 {
			return fmt.Sprintf("%s (commit %d, round %d), no answer needed from %d on", head, m.Commit, m.Round, m.Hint)
		}
		return fmt.Sprintf("%s (commit %d, round %d)", head, m.Commit, m.Round)
	case MsgHeartbeatReply:
		if m.Reject {
			return head + ": you are outdated"
		}
		return fmt.Sprintf("%s: received to %d, saved to %d (round %d)", head, m.Index, m.Hint, m.Round)
	case MsgPreVote, MsgVote:
		text := fmt.Sprintf("%s, log ends at %d/%d", head, m.Index, m.LogTerm)
		if m.Force {
			text += ", as the leader asked"
		}
		return text
	case MsgPreVoteReply, MsgVoteReply:
		if m.Reject {
			return head + ": no"
		}
		return head + ": yes"
	case MsgSnapshot:
		return fmt.Sprintf("%s at %d/%d (round %d)", head, m.Index, m.LogTerm, m.Round)
	}
	return head
}
