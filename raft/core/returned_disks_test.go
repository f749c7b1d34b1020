package core

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Voters restart with wrong directories while a still leads, and later with their real ones.
func TestRealDisksReturn(t *testing.T) {
	for _, test := range []struct{ voters, wrong, down string }{
		{"a b c", "b c", ""},
		{"a b c", "b", "c"},
		{"a b c d e", "b c d", ""},
		{"a b c d e", "b c", "d e"},
	} {
		for _, wait := range []string{"400ms", "10s"} { // before and after a has stepped down
			t.Run(test.wrong+" of "+test.voters+" after "+wait, func(t *testing.T) {
				s := newScript(t)
				s.doAll("new " + test.voters + "\nelect a\npropose a x\nrun 1s")
				committed := s.core("a").commitIndex
				for name := range strings.FieldsSeq(test.down) {
					s.do("crash " + name)
				}
				var before []scriptNode
				for name := range strings.FieldsSeq(test.wrong) {
					before = append(before, *s.node(name))
					s.do("wipe " + name)
				}
				s.do("run " + wait)
				require.Greater(t, s.core("a").LastIndex(), committed, "a registers a wrong disk")
				require.Equal(t, committed, s.core("a").commitIndex)

				for _, node := range before {
					*s.node(node.name) = node
					s.do("restart " + node.name)
				}
				s.do("run 10s")
				require.NotEqual(t, "none", s.leader())
				s.doAll("propose " + s.leader() + " y\nrun 1s")
				require.Equal(t, s.core("a").LastIndex(), s.core("b").commitIndex)
				require.True(t, s.core("b").Registered())
			})
		}
	}
}

// acknowledgeWithDisk lets a disk answer a new heartbeat round, with the log saved up to an index.
func acknowledgeWithDisk(s *testNode, from string, disk, index uint64) {
	s.broadcastHeartbeat()
	s.flush()
	s.receive(Message{Kind: MsgAppendReply, From: from, Disk: disk, Term: s.term, Round: s.leaderState.round, Index: index})
}

func TestRegistryIsNotCommittedByADiskThatItDrops(t *testing.T) {
	s := startLeader(t, testConfig)
	last := s.LastIndex()
	acknowledgeWithDisk(s, "b", 7, 0) // a wrong directory, or a late reply of a lost disk
	acknowledgeWithDisk(s, "b", diskOf("b"), last+1)
	require.Equal(t, last, s.commitIndex)
	acknowledgeWithDisk(s, "b", diskOf("b"), last+2)
	require.Equal(t, last+2, s.commitIndex)
	require.Equal(t, diskOf("b"), s.registeredDisk("b"))
}

func TestTwoDisksOfOneNameDoNotDelayTheOtherVoters(t *testing.T) {
	s := startLeader(t, testConfig)
	for range 3 {
		acknowledgeWithDisk(s, "b", 7, 0)
		index := s.LastIndex()
		acknowledgeWithDisk(s, "b", diskOf("b"), 0)
		acknowledgeWithDisk(s, "c", diskOf("c"), index)
		require.Equal(t, index, s.commitIndex)
	}
}

func TestRegistriesKeepAMajorityOfTheDisksThatCount(t *testing.T) {
	s := startLeader(t, testConfig)
	acknowledgeWithDisk(s, "b", 7, 0)
	acknowledgeWithDisk(s, "c", 8, 0)
	require.Equal(t, uint64(7), s.latestRegistry().disk("b"))
	require.Equal(t, diskOf("c"), s.latestRegistry().disk("c"))

	acknowledgeWithDisk(s, "b", diskOf("b"), 0)
	acknowledgeWithDisk(s, "c", 8, 0)
	acknowledgeWithDisk(s, "b", diskOf("b"), s.LastIndex())
	require.Equal(t, uint64(8), s.registeredDisk("c"), "with b, the others are a majority")
}

// The commit index of c ends at the registry with the wrong disk of b, and no node keeps a later one.
func TestChangeWaitsForADiskThatHasReturned(t *testing.T) {
	s := newScript(t)
	s.doAll("set bytes 1\nnew a b c\nelect a\npropose a x\nrun 1s")
	exchange := func(done func() bool) {
		for i := 0; !done(); i++ {
			require.Less(t, i, 40)
			if i%8 == 0 {
				s.do("heartbeat a")
			}
			s.doAll("deliver b->a 99\ndeliver a->b 99")
		}
	}
	before := *s.node("b")
	s.doAll("wipe b\npropose a y")
	wrong := s.core("a").LastIndex() + 1
	exchange(func() bool { return s.core("b").LastIndex() == wrong })
	*s.node("b") = before
	s.do("restart b")
	exchange(func() bool { return s.core("b").LastIndex() > wrong })

	s.doAll("reconfigure a b\ndeliver a->b 99\ndisk a manual\ndeliver b->a 99\ndrop to b")
	for s.core("c").LastIndex() < wrong {
		s.do("deliver a->c")
	}
	s.do("deliver c->a 99")
	for s.core("c").LastIndex() < s.core("b").LastIndex() {
		s.do("deliver a->c")
	}
	s.doAll("drop all\nheartbeat a\ndeliver to c\ndrop all")
	require.Equal(t, wrong, s.core("c").commitIndex)
	s.doAll("restart a\ndisk a auto\ncut b\nrun 5s\nheal\ncut a\nrun 5s\nheal\nrun 30s")
	require.NotEqual(t, "none", s.leader())
}
