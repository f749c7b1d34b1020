package core

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAGapThatEndsInTheFutureHidesNoLoss(t *testing.T) {
	for end, protected := range map[int64]bool{1000: false, 1001: true, MaxTime: true} {
		n := newTestNode(t, "a", stable("abc"))
		n.gaps = Gaps{{0, end}}
		n.do(Started{Self: "a"})
		require.Equal(t, protected, n.MayBeLastCopy(40), "the gap ends at %d", end)
	}
}

func TestAGapWithoutAnEndGetsOne(t *testing.T) {
	n := newTestNode(t, "a", stable("abc"))
	n.gaps = Gaps{{0, MaxTime}}
	n.do(Started{Self: "a"})
	require.Equal(t, Gaps{{0, n.env.Latest}}, n.gaps)

	n.unshared = nil
	r := n.report(bothSides, Marks{})
	r.Gaps = Gaps{{0, MaxTime}} // from a peer that has not been upgraded
	n.hear("b", r)
	require.True(t, n.MayBeLastCopy(40))
	require.Equal(t, Gaps{{0, n.env.Latest}}, n.gaps)
}

func TestAnOldDiskIsNoticedWithinAKnownGap(t *testing.T) {
	n := newTestNode(t, "a", stable("abc"))
	r := n.report(bothSides, purged50)
	n.gaps, n.newestAtStart, r.YourDowntimes = Gaps{{0, 99}}, 40, []Gap{{30, 45}}
	n.hear("b", r)
	require.False(t, n.MustDiscard("b", "key", 40))
}
