package model

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft/core"
)

// These tests replay counterexamples of the model on the real core. Each loses the acknowledged command
// x if the operator breaks one rule of docs/guarantees.md#lost-disks, and not if the operator keeps it.
// See docs/known-faults.md#raft-loses-a-command-with-lost-disks. If the core stops losing x, relax the rule.

// Rule 5: two disks of b count at the same time, each in the first registry of another log.
func TestNewGroupOfFiveNeedsARestartAfterALostDisk(t *testing.T) {
	requireLossOnlyWithoutRule(t, "abcde", func(g *group, keepRule bool) (acknowledgedBy, nextLeader string) {
		g.campaign("a", among("abcd", elections...))
		g.requireRole("a", core.Leader, 1) // only a has its first entry, which registers a, b, c and d

		g.start(g.nodes["a"])
		g.campaign("a", among("abd", preVotes...)) // the vote requests of term 2 are lost
		g.campaign("a", among("abd", preVotes...))
		g.deliver(among("ab"))
		g.requireRole("a", core.Candidate, 3) // with the vote of b. Now a is paused, before it has asked d.
		late := g.hold(among("ad"))

		if keepRule {
			g.restart("acde")
		}
		g.startEmpty("b", nil)
		g.campaign("e", among("bcde", elections...)) // e learns of term 1
		g.campaign("e", among("bcde", elections...))
		g.requireRole("e", core.Leader, 2) // its first entry registers the new disk of b
		g.propose("e", "x")
		g.deliver(among("ce"))
		g.deliver(among("be"))

		g.inTransit = late // e is cut off, and a continues
		g.deliver(among("ad"))
		return "e", "a"
	})
}

// Rule 4: the old disk of c returns before its replacement has counted. The leader counts that one later.
func TestDiskMustNotReturnWhileThereIsALeader(t *testing.T) {
	requireLossOnlyWithoutRule(t, "abc", func(g *group, keepRule bool) (acknowledgedBy, nextLeader string) {
		g.campaign("a", among("abc"))
		g.heartbeats("a", among("abc"))
		old := g.nodes["c"]
		g.startEmpty("c", nil)
		g.heartbeats("a", among("ac")) // a registers the new disk in entry 2, which b has not got yet
		g.propose("a", "x")
		g.deliver(among("ac"))
		require.Equal(g.t, uint64(1), g.nodes["a"].CommitIndex(), "the new disk has not counted")

		if keepRule {
			g.restart("a")
		}
		g.start(old)
		g.deliver(func(m core.Message) bool { // b gets entry 2, but neither x nor a commit index
			return among("ab")(m) && (m.From == "b" || m.Kind == core.MsgAppend && m.Index == 1)
		})
		g.silence("c")
		g.campaign("b", among("bc"))
		g.requireRole("b", core.Leader, 2)
		return "a", "b"
	})
}

// Rule 3: a leader of four voters is paused, and the others remove it. It still counts as one of four.
func TestFormerLeaderOfFourMustStepDownInAGroupOfThree(t *testing.T) {
	requireLossOnlyWithoutRule(t, "abcd", func(g *group, keepRule bool) (acknowledgedBy, nextLeader string) {
		g.campaign("d", among("abcd"))
		g.heartbeats("d", among("abcd"))
		g.propose("d", "x")
		g.deliver(among("ad")) // a and d have saved x. Now d is paused.

		g.startEmpty("a", nil)
		g.silence("b")
		g.campaign("c", among("abc"))
		g.requireRole("c", core.Leader, 2)
		g.changeVoters("c", "abc")
		require.True(g.t, g.nodes["a"].Registered())
		require.Equal(g.t, g.nodes["c"].CommitIndex(), g.nodes["a"].SavedIndex(), "a is ready")

		if keepRule {
			g.restart("d")
		}
		g.startEmpty("b", nil)
		g.inTransit = nil
		g.heartbeats("d", among("bd")) // d continues, and reaches b before c does
		return "d", "c"
	})
}

// requireLossOnlyWithoutRule runs a schedule twice. x is lost if one node has committed it, and the
// leader of a later term lacks it.
func requireLossOnlyWithoutRule(t *testing.T, voters string, schedule func(g *group, keepRule bool) (acknowledgedBy, nextLeader string)) {
	for name, keepRule := range map[string]bool{"rule is broken": false, "rule is kept": true} {
		t.Run(name, func(t *testing.T) {
			g := newGroup(t, voters, voters)
			acknowledgedBy, nextLeader := schedule(g, keepRule)
			first, next := g.nodes[acknowledgedBy], g.nodes[nextLeader]
			isAcknowledged := slices.ContainsFunc(first.log()[:first.CommitIndex()], isX)
			leadsWithoutIt := next.Role() == core.Leader && next.Term() > first.Term() && !slices.ContainsFunc(next.log(), isX)
			require.Equal(t, !keepRule, isAcknowledged && leadsWithoutIt, "x is lost")
		})
	}
}

func isX(e core.Entry) bool { return string(e.Data) == "x" }

// A filter selects messages.
type filter func(m core.Message) bool

var (
	preVotes  = []core.MessageKind{core.MsgPreVote, core.MsgPreVoteReply}
	elections = []core.MessageKind{core.MsgPreVote, core.MsgPreVoteReply, core.MsgVote, core.MsgVoteReply}
)

// among selects the messages between some nodes that have one of the kinds, or any kind.
func among(names string, kinds ...core.MessageKind) filter {
	return func(m core.Message) bool {
		return strings.Contains(names, m.From) && strings.Contains(names, m.To) && (len(kinds) == 0 || slices.Contains(kinds, m.Kind))
	}
}

// deliver delivers the selected messages in order, and those that they cause.
func (g *group) deliver(selected filter) {
	for range 10_000 {
		i := slices.IndexFunc(g.inTransit, selected)
		if i < 0 {
			return
		}
		m := g.inTransit[i]
		g.inTransit = slices.Delete(g.inTransit, i, i+1)
		n := g.nodes[m.To]
		n.Step(n.now, &m)
		g.flush(n)
	}
	g.t.Fatal("the messages do not end")
}

// hold returns the selected messages, and loses all others.
func (g *group) hold(selected filter) []core.Message {
	held := slices.DeleteFunc(g.inTransit, func(m core.Message) bool { return !selected(m) })
	g.inTransit = nil
	return held
}

// tick lets the next timer of a node fire, and delivers the selected messages.
func (g *group) tick(name string, selected filter) {
	g.nodes[name].tick()
	g.flush(g.nodes[name])
	g.deliver(selected)
}

// campaign loses all messages in transit, and lets a node time out.
func (g *group) campaign(name string, selected filter) {
	g.inTransit = nil
	g.tick(name, selected)
}

// heartbeats runs some rounds of a leader.
func (g *group) heartbeats(leader string, selected filter) {
	for range 4 {
		g.tick(leader, selected)
	}
}

func (g *group) restart(names string) {
	for _, name := range letters(names) {
		g.start(g.nodes[name])
	}
}

func (g *group) propose(leader, command string) {
	n := g.nodes[leader]
	_, err := n.Propose(n.now, []core.Entry{{Data: []byte(command)}})
	require.NoError(g.t, err)
	g.flush(n)
}

// changeVoters completes a change with the messages between the new voters.
func (g *group) changeVoters(leader, voters string) {
	n, to := g.nodes[leader], core.Membership{Voters: letters(voters)}
	g.heartbeats(leader, among(voters))
	_, err := n.Reconfigure(n.now, to)
	require.NoError(g.t, err)
	g.flush(n)
	g.heartbeats(leader, among(voters))
	require.True(g.t, n.Membership().Equal(to))
	require.False(g.t, n.MembershipChanging())
}

func (g *group) requireRole(name string, role core.Role, term uint64) {
	g.t.Helper()
	require.Equal(g.t, role, g.nodes[name].Role(), "the role of %s", name)
	require.Equal(g.t, term, g.nodes[name].Term(), "the term of %s", name)
}
