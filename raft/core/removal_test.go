package core

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func peerNames(c *Core) (names []string) {
	for _, p := range c.Peers() {
		names = append(names, p.ID)
	}
	return names
}

func TestPeersOmitANodeOnceItsRemovalIsCommitted(t *testing.T) {
	s := startWithLearner(t)
	s.lose = isAppendReply
	s.doAll("reconfigure a a b c\ndeliver all")
	require.Equal(t, []string{"b", "c", "d"}, peerNames(s.core("a")))
	require.Equal(t, []string{"a", "c", "d"}, peerNames(s.core("b")))
	s.lose = nil
	s.do("run 1s")
	require.Equal(t, []string{"b", "c"}, peerNames(s.core("a")))
	require.Equal(t, []string{"a", "c"}, peerNames(s.core("b")))

	s.do("crash a")
	s.lose = isAppendReply
	electB(s)
	require.Equal(t, []string{"a", "c"}, peerNames(s.core("b")), "before the first commit of the next leader")
}

// The leader fails after the commit, but before it has told d.
func TestNextLeaderTellsANodeThatItsRemovalIsCommitted(t *testing.T) {
	s := startWithLearner(t)
	s.lose = func(m *Message) bool { return m.To == "d" && !s.core("a").MembershipChanging() }
	s.doAll("reconfigure a a b c\nrun 1s\ncrash a")
	require.False(t, s.core("b").MembershipChanging())
	require.True(t, s.core("d").MembershipChanging())
	s.lose = nil
	electB(s)
	s.do("run 1s")
	require.False(t, s.core("d").MembershipChanging())
}
