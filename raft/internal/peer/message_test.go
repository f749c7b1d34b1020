package peer

import (
	"fmt"
	"math"
	"runtime"
	"testing"
	"weak"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft/core"
)

var everyMessage = []core.Message{
	{Kind: core.MsgAppend, Term: 3},
	{Kind: core.MsgAppend, Term: 3, Index: 9, LogTerm: 2, Commit: 8, Round: 7, Entries: []core.Entry{
		{Index: 10, Term: 2, Kind: core.EntryCommand, Data: []byte("x")},
		{Index: 11, Term: 3, Kind: core.EntryNoop},
		{Index: 12, Term: 3, Kind: core.EntryMembership, Data: make([]byte, 300)},
		{Index: 13, Term: 3, Kind: core.EntrySession, Data: []byte("yz")},
	}},
	{Kind: core.MsgAppendReply, Term: 1, Index: 4, Hint: 3, LogTerm: 1, Reject: true},
	{Kind: core.MsgHeartbeat, Term: math.MaxUint64, Commit: math.MaxUint64, Round: 1},
	{Kind: core.MsgHeartbeatReply, Term: 1, Index: 12, Round: 1},
	{Kind: core.MsgPreVote, Term: 2, Index: 1, LogTerm: 1},
	{Kind: core.MsgPreVoteReply, Term: 2},
	{Kind: core.MsgVote, Term: 2, Index: 1, LogTerm: 1, Force: true},
	{Kind: core.MsgVoteReply, Term: 2, Reject: true},
	{Kind: core.MsgTimeoutNow, Term: 2},
	{Kind: core.MsgSnapshot, Term: 2, Index: 100, LogTerm: 2, Round: 3},
	{Kind: core.MsgVote, Term: 2, Group: 1, Disk: 2, ToDisk: math.MaxUint64},
	{Kind: core.MsgOtherGroup, Disk: 2},
}

// readBody decodes all messages of a body.
func readBody(body []byte) (groups []string, messages []core.Message, err error) {
	var in Inbox
	defer in.Close()
	if in.Open("", "", body) != Version {
		return nil, nil, ErrMalformed
	}
	for in.Next() {
		m := in.Message
		m.Entries = append([]core.Entry(nil), m.Entries...)
		groups, messages = append(groups, string(in.Group)), append(messages, m)
	}
	return groups, messages, in.Err()
}

func TestMessageEncoding(t *testing.T) {
	body := []byte{Version}
	for i := range everyMessage {
		body = AppendMessage(body, fmt.Sprint("group-", i), &everyMessage[i])
	}
	groups, messages, err := readBody(body)
	require.NoError(t, err)
	require.Len(t, messages, len(everyMessage))
	for i, want := range everyMessage {
		got := messages[i]
		require.Equal(t, fmt.Sprint("group-", i), groups[i])
		require.Equal(t, len(want.Entries), len(got.Entries))
		for k := range want.Entries {
			require.Equal(t, want.Entries[k], got.Entries[k])
		}
		got.Entries, want.Entries = nil, nil
		require.Equal(t, want, got)
	}
	for n := range len(body) - 1 {
		_, messages, _ := readBody(body[:n])
		require.Less(t, len(messages), len(everyMessage))
	}
}

// Decoded entries do not refer to the body.
func TestEntriesDoNotAliasTheBody(t *testing.T) {
	body := AppendMessage([]byte{Version}, "", &everyMessage[1])
	_, messages, err := readBody(body)
	require.NoError(t, err)
	clear(body)
	require.Equal(t, "x", string(messages[0].Entries[0].Data))
}

// A message needs one byte for the group, and two bytes for each entry in addition to its
// data.
func TestMessageSize(t *testing.T) {
	m := core.Message{Kind: core.MsgAppend, Term: 2, Index: 1000, LogTerm: 2, Commit: 1000, Round: 5}
	for range 100 {
		m.Entries = append(m.Entries, core.Entry{Term: 2, Data: make([]byte, 16)})
	}
	require.LessOrEqual(t, len(AppendMessage(nil, "", &m)), 100*18+20)
	require.LessOrEqual(t, len(AppendMessage(nil, "users-7", &core.Message{Kind: core.MsgHeartbeat, Term: 2, Commit: 1000, Round: 5})), 16)
}

func TestDecodingAllocatesOnceForAllEntries(t *testing.T) {
	body := AppendMessage([]byte{Version}, "", &everyMessage[1])
	var in Inbox
	allocs := testing.AllocsPerRun(1000, func() {
		in.Open("a", "b", body)
		in.Next()
		in.Close()
	})
	require.Equal(t, 1.0, allocs)
}

// Groups compact their logs at different times.
func TestEntryKeepsNoEntriesOfAnotherGroupInMemory(t *testing.T) {
	var in Inbox
	receive := func(group string) []byte {
		m := core.Message{Kind: core.MsgAppend, Entries: []core.Entry{{Data: make([]byte, 100)}}}
		in.Open("a", "b", AppendMessage([]byte{Version}, group, &m))
		defer in.Close()
		require.True(t, in.Next())
		return in.Message.Entries[0].Data
	}
	kept := receive("quiet")
	compacted := weak.Make(&receive("busy")[0])
	runtime.GC()
	require.Nil(t, compacted.Value())
	runtime.KeepAlive(kept)
}

func TestInboxStopsAtAnUnknownKind(t *testing.T) {
	body := AppendMessage([]byte{Version}, "g", &core.Message{Kind: core.MsgHeartbeat})
	body = AppendMessage(body, "g", &core.Message{Kind: 15})
	body = AppendMessage(body, "g", &core.Message{Kind: core.MsgHeartbeat})
	var in Inbox
	require.EqualValues(t, Version, in.Open("a", "b", body))
	require.True(t, in.Next())
	require.Equal(t, core.Message{Kind: core.MsgHeartbeat, From: "a", To: "b"}, in.Message)
	require.False(t, in.Next())
	require.False(t, in.Next())
	require.ErrorIs(t, in.Err(), ErrMalformed)
}

func FuzzBody(f *testing.F) {
	body := []byte{Version}
	for i := range everyMessage {
		f.Add(AppendMessage([]byte{Version}, "g", &everyMessage[i]))
		body = AppendMessage(body, "g", &everyMessage[i])
	}
	f.Add(body)
	f.Fuzz(func(t *testing.T, data []byte) {
		groups, messages, err := readBody(data)
		if err != nil {
			return
		}
		again := []byte{Version}
		for i := range messages {
			again = AppendMessage(again, groups[i], &messages[i])
		}
		_, same, err := readBody(again)
		require.NoError(t, err)
		require.Equal(t, messages, same)
	})
}
