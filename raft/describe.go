package raft

import (
	"fmt"

	"github.com/parley-go/parley/raft/internal/sessions"
)

// DescribeEntry says in words what an entry of the log contains, for tools that show a log. The
// text may change between releases. If the entry has a command for the state machine,
// DescribeEntry also returns it.
func DescribeEntry(e Entry) (text string, command []byte) {
	switch e.Kind {
	case EntryCommand:
		return "command", e.Data
	case EntryNoop:
		return "new leader", nil
	case EntrySession:
		var c sessions.Command
		switch {
		case c.Decode(e.Data) != nil:
		case c.Opens:
			return "new session", nil
		default:
			return fmt.Sprintf("command %d of session %d", c.Seq, c.Session), c.Data
		}
	case EntryMembership:
		var m Membership
		if m.UnmarshalBinary(e.Data) == nil {
			return describeMembership(m), nil
		}
	case EntryDisks:
		if e.Index == 1 {
			return "new group", nil
		}
		return "registry of disks", nil
	case EntryRecovery:
		var info SnapshotInfo
		if info.UnmarshalBinary(e.Data) == nil {
			return "recovery with " + describeMembership(info.Membership), nil
		}
	}
	return fmt.Sprintf("unknown entry of kind %d with %d bytes", e.Kind, len(e.Data)), nil
}

func describeMembership(m Membership) string {
	text := fmt.Sprintf("voters %q", m.Voters)
	if len(m.Outgoing) > 0 {
		text += fmt.Sprintf(", changing from %q", m.Outgoing)
	}
	if len(m.Learners) > 0 {
		text += fmt.Sprintf(", learners %q", m.Learners)
	}
	return text
}
