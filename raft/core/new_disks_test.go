package core

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// In the first two tests, a new disk must not complete a majority. Otherwise the vote of the lost disk could
// elect a candidate that lacks the entry. The model in verify/model has both counterexamples.

func TestLeaderDoesNotCountItsOwnNewDisk(t *testing.T) {
	s := newScript(t)
	s.doAll(`
		new a b c d e
		elect e
		wipe a
		cut a e
		run 500ms
		restart e
		heal
		cut b
		wait 2s`)
	committed := s.core("e").commitIndex
	s.lose = func(m *Message) bool { return m.To == "d" && m.Kind == MsgAppend } // d only votes
	s.doAll("elect a\npropose a x\ndeliver all")
	a := s.core("a")
	require.Equal(t, Leader, a.role)
	for _, name := range []string{"a", "c", "e"} {
		require.True(t, s.node(name).holds(a.LastIndex(), a.term), name)
	}
	require.Equal(t, committed, a.commitIndex)

	s.lose = nil
	s.do("run 500ms")
	require.Equal(t, a.LastIndex(), a.commitIndex, "with d, three registered disks have x")
}

func TestVoterThatHasJoinedCountsOnlyWithItsDisk(t *testing.T) {
	s := newScript(t)
	s.doAll(`
		new b c d
		joiner a
		elect b
		reconfigure b a b c
		run 500ms
		reconfigure b a b c
		run 500ms`)
	b := s.core("b")
	require.Equal(t, Membership{Voters: []string{"a", "b", "c"}}, b.Membership())
	committed := b.commitIndex
	s.doAll("cut c\nwipe a\npropose b x\nrun 500ms")
	require.True(t, s.node("a").holds(b.LastIndex(), b.term))
	require.Equal(t, committed, b.commitIndex)

	s.doAll("heal\nrun 500ms")
	require.Equal(t, b.LastIndex(), b.commitIndex)
}

// A replaced disk starts without Voters, also if its group has not begun. It must still elect the first leader.
func TestGroupStartsWithADiskThatWasReplacedBeforehand(t *testing.T) {
	s := newScript(t)
	s.do("new a b c")
	s.node("c").config.Voters = nil
	s.doAll("wipe c\nelect a\npropose a x\nrun 500ms")
	require.Equal(t, uint64(2), s.core("c").commitIndex)
}
