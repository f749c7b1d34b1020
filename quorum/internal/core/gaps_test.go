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

func TestWhichUnknownDowntimeRevealsAnOldDisk(t *testing.T) {
	for name, test := range map[string]struct {
		newest, now int64 // at an earlier start from a backup
		settled     int64
		want        bool
	}{
		"the disk was restored before its end":     {newest: 10, now: 44, settled: 44, want: true},
		"the disk was restored after it":           {newest: 29, now: 45},
		"the restored disk had a record from it":   {newest: 30, now: 50, want: true},
		"the disk was restored with a clock ahead": {newest: 10, now: 5000, want: true},
		"the disk has settled since":               {newest: 10, now: 20, settled: 45},
	} {
		n := newTestNode(t, "a", stable("abc"))
		n.env.Newest = test.newest
		n.do(Started{Self: "a", Restored: true, Now: test.now})
		n.env.Newest, n.marks.Settled = 40, test.settled
		n.do(Started{Self: "a", Now: 100})
		r := n.report(bothSides, purged50)
		r.YourDowntimes = []Gap{{30, 45}}
		n.hear("b", r)
		require.Equal(t, test.want, n.MayBeLastCopy(40), name)
	}
}
