package gossip

import (
	"fmt"
	"slices"
	"strings"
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

// settledWithValues returns a quiet cluster whose members have values of the given size.
func settledWithValues(t *testing.T, members, size int) *world {
	w := newWorld(t, 1, members)
	w.adjust = func(s *settings) { s.values = map[string]string{"shards": strings.Repeat("x", size)} }
	w.startAndSettle()
	return w
}

// A refutation spreads like any other change, so a slow one turns a short stall into a failure.
func TestLargeValuesSpreadAsFastAsSmallOnes(t *testing.T) {
	spread := func(t *testing.T, size int) (sum time.Duration) {
		w := settledWithValues(t, 50, size)
		for i := range 6 {
			w.nodes[i].core.setValues(w.loop.Now(), map[string]string{"shards": strings.Repeat("y", size)})
			w.flush(i)
			sum += w.require(10*time.Second, "equal views", w.viewsAreEqual)
			w.run(5 * time.Second)
		}
		return sum
	}
	small := spread(t, 20)
	for _, size := range []int{700, 4000} {
		t.Run(fmt.Sprint(size), func(t *testing.T) { require.Less(t, spread(t, size), small*3/2) })
	}
}

func TestPingExceedsAPacketOnlyForTheNewestChange(t *testing.T) {
	for size, want := range map[int][]string{
		400:  {"self", "c", "b"},
		700:  {"self", "c"},
		4000: {"self", "c"},
	} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			values := map[string]string{"shards": strings.Repeat("x", size)}
			c := newCore(settings{name: "self", values: values, interval: time.Second, forgetAfter: forgetAfter}, 0)
			for _, name := range []string{"a", "b", "c"} {
				c.step(c.now, name, &message{kind: ack, entries: []entry{{name: name, incarnation: 1, values: values}}})
			}
			var got []string
			for _, e := range c.updatesFor(nil) {
				got = append(got, e.name)
			}
			require.Equal(t, want, got)
		})
	}
}
