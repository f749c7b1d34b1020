package core

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// If the commit index has changed since it was last saved, the next heartbeat makes the
// node save it, in a lazy batch.
func TestHeartbeatSavesCommitIndex(t *testing.T) {
	c, err := New(Config{ID: "a", Disk: diskOf("a"), Voters: []string{"a", "b", "c"}, Heartbeat: 1, Election: 10, MaxAppendBytes: 1, MaxInflightMessages: 1, MaxInflightBytes: 1}, State{
		Hard:    HardState{Term: 1, Commit: 1},
		Entries: logOf(abc, 1),
	}, 0)
	require.NoError(t, err)
	c.Step(0, &Message{Kind: MsgAppend, From: "b", Term: 1, Index: 1, LogTerm: 1, Commit: 1, Entries: []Entry{{Index: 2, Term: 1}}})
	_, ok := c.NextBatch()
	require.True(t, ok)
	c.Saved(0)
	_, ok = c.NextBatch()
	require.False(t, ok)
	c.Step(1, &Message{Kind: MsgHeartbeat, From: "b", Term: 1, Commit: 2})
	b, ok := c.NextBatch()
	require.True(t, ok)
	require.Equal(t, Batch{Hard: HardState{Term: 1, Commit: 2}, Lazy: true}, b)
	c.Saved(1)
	c.Step(2, &Message{Kind: MsgHeartbeat, From: "b", Term: 1, Commit: 2})
	_, ok = c.NextBatch()
	require.False(t, ok, "noted once")
}

// The commit of a command costs no sync, and that of a new disk costs one.
func TestOnlyTheCommitOfARegistryIsSynced(t *testing.T) {
	s := newScript(t)
	s.doAll("new a b c\nelect a\nrun 1s\ndisk b manual")
	countCommitSyncs := func() (syncs int) {
		b := s.node("b")
		for range 10 {
			s.do("run 100ms")
			for b.writing != nil {
				if len(b.writing.Entries) == 0 && !b.writing.Lazy {
					syncs++
				}
				s.do("save b")
			}
		}
		require.Equal(t, s.core("a").LastIndex(), b.disk.Hard.Commit)
		return syncs
	}
	s.do("propose a x")
	require.Zero(t, countCommitSyncs())
	s.do("wipe c")
	require.Equal(t, 1, countCommitSyncs())
	s.do("propose a y")
	require.Zero(t, countCommitSyncs())
}
