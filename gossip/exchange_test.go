package gossip

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestNoPullWhileAnAnswerArrives(t *testing.T) {
	c := newCore(settings{name: "new", interval: time.Second, forgetAfter: forgetAfter}, 0)
	receivePart := func(member string, last bool) {
		c.step(c.now, "seed", &message{kind: delta, last: last, entries: []entry{{name: member, incarnation: 1}}})
	}
	pullsAfter := func(d time.Duration) bool {
		c.out = nil
		c.step(c.now+d, "neighbour", &message{kind: ack})
		return slices.ContainsFunc(c.out, func(o outgoing) bool { return o.kind == pull })
	}
	const gap = 600 * time.Millisecond
	for _, member := range []string{"a", "b", "c"} {
		receivePart(member, false)
		require.False(t, pullsAfter(gap))
	}
	require.True(t, pullsAfter(gap), "the rest is lost")
	receivePart("a", false)
	require.True(t, pullsAfter(gap), "the part has no news")
	receivePart("d", false)
	receivePart("e", true)
	require.True(t, pullsAfter(gap), "the answer is complete")
}
