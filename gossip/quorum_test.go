package gossip

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// On the smaller side of a partition, a bare majority of a sample often answers by chance.
func TestCensusOfASampleNeedsTwoThirds(t *testing.T) {
	const others, asked = 30, 9
	for answered := range asked + 1 {
		c := newCore(settings{name: "self", interval: time.Second}, 0)
		for i := range others {
			c.merge(&entry{name: fmt.Sprint(i), incarnation: 1, state: alive})
		}
		c.agreedSize, c.size.census = others+1, c.rings[0][:asked]
		for _, p := range c.size.census {
			c.ping(p)
		}
		for _, p := range c.size.census[:answered] {
			p.lastMessageAt = time.Second
		}
		require.Equal(t, answered >= 6, c.censusShowsMajority(), "%d of %d have answered", answered, asked)
	}
}

func TestCensusCountsAnswersThatTakeNoTime(t *testing.T) {
	c := newCore(settings{name: "self", interval: time.Second, forgetAfter: forgetAfter}, 0)
	for _, name := range []string{"a", "b"} {
		c.merge(&entry{name: name, incarnation: 1, state: alive})
	}
	c.agreedSize = 4
	c.agreeOnSize()
	require.False(t, c.censusShowsMajority())
	for _, name := range []string{"a", "b"} {
		c.step(0, name, &message{kind: ack})
	}
	c.agreeOnSize()
	require.Equal(t, 3, c.agreedSize)
}

// startWithSeeds returns three members, of which the first two are seeds.
func startWithSeeds(t *testing.T) *world {
	w := newWorld(t, 1, 3)
	w.seeds = []string{"n000", "n001"}
	w.adjust = func(s *settings) { s.forgetAfter = 100 * time.Second }
	w.startAndSettle()
	return w
}

func TestLastMemberKeepsItsQuorum(t *testing.T) {
	w := startWithSeeds(t)
	last := w.nodes[0].core
	for _, i := range []int{2, 1} {
		w.leave(i)
		w.crash(i)
	}
	_, lost := w.runUntil(3*last.forgetAfter, func() bool { return !last.hasQuorum() })
	require.False(t, lost)
	require.Empty(t, last.peers, "those that have left are forgotten")
	w.start(1)
	w.require(10*time.Second, "equal views", w.viewsAreEqual)
	require.Equal(t, 2, last.agreedSize)
}

func TestOnlyDiscoveredNodeKeepsItsQuorum(t *testing.T) {
	c := newCore(settings{name: "self", discovers: true, interval: time.Second, forgetAfter: forgetAfter}, 0)
	c.tick(forgetAfter)
	require.False(t, c.hasQuorum(), "discovery has not ended")
	c.startAlone()
	c.tick(2 * forgetAfter)
	require.True(t, c.hasQuorum())
}

func TestNodeThatIsCutOffGainsNoQuorum(t *testing.T) {
	w := startWithSeeds(t)
	alone := w.nodes[0].core
	w.split(map[int]int{0: 1})
	w.require(70*time.Second, "no quorum", func() bool { return !alone.hasQuorum() })
	_, gained := w.runUntil(3*alone.forgetAfter, alone.hasQuorum)
	require.False(t, gained)
}
