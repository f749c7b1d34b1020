package crdt_test

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/crdt"
)

func TestCounterLimits(t *testing.T) {
	g := crdt.NewGCounter("a")
	g.Add(math.MaxUint64)
	require.False(t, new(crdt.GCounter).Merge(crdt.NewGCounter("a").Add(0)))
	g.Add(1)
	require.EqualValues(t, uint64(math.MaxUint64), g.Value())
	g.Merge(crdt.NewGCounter("b").Add(1))
	require.EqualValues(t, uint64(math.MaxUint64), g.Value())

	sum := func(parts ...int64) int64 {
		all := crdt.NewPNCounter("")
		for i, n := range parts {
			all.Merge(crdt.NewPNCounter(replicaName(i)).Add(n))
		}
		return all.Value()
	}
	const highest, lowest = int64(math.MaxInt64), int64(math.MinInt64)
	require.EqualValues(t, highest, sum(highest, 1))
	require.EqualValues(t, highest, sum(highest, highest, highest))
	require.EqualValues(t, lowest, sum(lowest))
	require.EqualValues(t, lowest, sum(lowest, -1))
	require.EqualValues(t, lowest, sum(lowest, lowest, lowest))
	require.EqualValues(t, -1, sum(highest, lowest))
	require.EqualValues(t, highest-2, sum(highest, highest, lowest, -1))

	b := crdt.NewBoundedCounter("a")
	b.Add(math.MaxUint64)
	require.EqualValues(t, uint64(math.MaxInt64), b.Value())
	_, err := b.Take(math.MaxUint64)
	require.ErrorIs(t, err, crdt.ErrRights)
}

func TestBoundedCounterRights(t *testing.T) {
	a, b := crdt.NewBoundedCounter("a"), crdt.NewBoundedCounter("b")
	b.Merge(a.Add(10))
	require.EqualValues(t, 10, b.Value())
	_, err := b.Take(1)
	require.ErrorIs(t, err, crdt.ErrRights, "a has all rights")
	require.ErrorContains(t, err, `"b" has rights to 0, not to 1`)
	give, err := a.Give("b", 4)
	require.NoError(t, err)
	require.EqualValues(t, 6, a.Rights("a"))
	_, err = b.Take(4)
	require.ErrorIs(t, err, crdt.ErrRights, "the transfer has not arrived")
	b.Merge(give)
	b.Merge(give)
	require.EqualValues(t, 4, b.Rights("b"), "a repeated delta has no effect")
	take, err := b.Take(4)
	require.NoError(t, err)
	var seen crdt.BoundedCounter
	seen.Merge(take)
	require.Zero(t, seen.Value(), "the addition is missing")
	a.Merge(take)
	require.EqualValues(t, 6, a.Value())
	_, err = a.Take(7)
	require.ErrorIs(t, err, crdt.ErrRights)
	_, err = a.Give("b", 7)
	require.ErrorIs(t, err, crdt.ErrRights)
	_, err = a.Give("a", 6)
	require.NoError(t, err)
	require.EqualValues(t, 6, a.Value(), "giving to itself changes nothing")
	require.False(t, a.Merge(a))
}

func TestBoundedCounterLimits(t *testing.T) {
	const half = 1 << 62
	a, b := crdt.NewBoundedCounter("a"), crdt.NewBoundedCounter("b")
	b.Merge(a.Add(half))
	there, err := a.Give("b", half)
	require.NoError(t, err)
	b.Merge(there)
	back, err := b.Give("a", half)
	require.NoError(t, err)
	a.Merge(back)
	_, err = a.Give("b", half)
	require.ErrorIs(t, err, crdt.ErrTooLarge, "the sum of the transfers would be too large")
	require.EqualValues(t, int64(half), a.Rights("a"))
	_, err = a.Give("b", half-1)
	require.NoError(t, err)
	require.EqualValues(t, 1, a.Rights("a"))

	var all crdt.BoundedCounter // each replica adds the maximum int64, and two take it
	for _, replica := range []string{"x", "y", "z"} {
		c := crdt.NewBoundedCounter(replica)
		all.Merge(c.Add(math.MaxInt64))
		if replica < "z" {
			taken, err := c.Take(math.MaxInt64)
			require.NoError(t, err)
			all.Merge(taken)
		}
	}
	require.EqualValues(t, uint64(math.MaxInt64), all.Value())
}

// Replicas are replaced with every deployment. Combining their counts keeps the counter small.
func TestCombineCountsOfDepartedReplicas(t *testing.T) {
	isGone := func(replica string) bool { return strings.HasPrefix(replica, "pod#") }
	requireCombine(t, crdt.NewGCounter, func(c *crdt.GCounter, n int) *crdt.GCounter { return c.Add(uint64(n)) },
		func(c *crdt.GCounter) *crdt.GCounter { return c.Combine(isGone) })
	requireCombine(t, crdt.NewPNCounter, func(c *crdt.PNCounter, n int) *crdt.PNCounter { return c.Add(int64(n)) },
		func(c *crdt.PNCounter) *crdt.PNCounter { return c.Combine(isGone) })
	type likes = crdt.ORMap[string, *crdt.GCounter]
	requireCombine(t, crdt.NewORMap[string, *crdt.GCounter],
		func(m *likes, n int) *likes { return m.Update("k", func(c *crdt.GCounter) { c.Add(uint64(n)) }) },
		func(m *likes) *likes { return m.Update("k", func(c *crdt.GCounter) { c.Combine(isGone) }) })
}

func requireCombine[S interface {
	crdt.State[S]
	Prune(keep func(string) bool) int
}](t *testing.T, newState func(string) S, add func(S, int) S, combine func(S) S) {
	t.Helper()
	a, b, late := newState("a"), newState("b"), newState("late")
	sum := newState("sum")
	total := 0
	for i := range 100 {
		pod := newState(crdt.Incarnation("pod", uint64(i)))
		a.Merge(add(pod, i))
		a.Merge(add(pod, 1))
		total += i + 1
	}
	a.Merge(add(b, 1))
	add(sum, total+1)
	late.Merge(a)
	b.Merge(a)
	want := sum.String()
	before := len(encode(t, a))

	delta := combine(a)
	require.Equal(t, want, a.String())
	combine(b) // concurrently
	late.Merge(delta)
	for range 2 {
		a.Merge(b)
		b.Merge(late)
		late.Merge(a)
	}
	for _, s := range []S{a, b, late} {
		require.Equal(t, want, s.String(), "%T", s)
		s.Prune(func(replica string) bool { return !strings.HasPrefix(replica, "pod#") })
		require.Less(t, len(encode(t, s)), before/10, "%T", s)
	}
	b.Merge(a)
	a.Merge(late)
	require.Equal(t, want, a.String())
	require.Equal(t, string(encode(t, a)), string(encode(t, b)), "%T", a)
}

// 1,000 pods that are deployed twice a day make that many replicas in 33 days.
func TestCounterWithManyReplicas(t *testing.T) {
	c := crdt.NewGCounter("me")
	data := []byte("\x01\x01\x81\x80\x04") // 65,537 replicas
	for i := range 1<<16 + 1 {
		data = fmt.Appendf(data, "\x05%05d\x01", i)
	}
	require.NoError(t, c.UnmarshalBinary(append(data, 0)))
	c.Add(1)
	require.EqualValues(t, 1<<16+2, c.Value())
	require.NoError(t, new(crdt.GCounter).UnmarshalBinary(encode(t, c)))
}

// Ann removes the 10 that she sees while Ben adds 1. Only the 1 survives, however often Ben has
// changed the counter before.
func TestRemovedCounterDoesNotComeBack(t *testing.T) {
	type basket = crdt.ORMap[string, *crdt.PNCounter]
	for _, earlierChanges := range []int{1, 15, 16, 17, 300} {
		for concurrentChanges := range 17 {
			ann, ben := crdt.NewORMap[string, *crdt.PNCounter]("ann"), crdt.NewORMap[string, *crdt.PNCounter]("ben")
			add := func(n int64) *basket { return ben.Update("milk", func(c *crdt.PNCounter) { c.Add(n) }) }
			for range earlierChanges {
				add(10)
			}
			ann.Merge(ben)
			removed := ann.Remove("milk")
			for range concurrentChanges {
				ann.Merge(add(1))
			}
			ben.Merge(removed)
			for _, m := range []*basket{ann, ben} {
				milk, _ := m.Get("milk")
				require.EqualValues(t, concurrentChanges, milk.Value(), "after %d changes", earlierChanges)
			}
		}
	}
}

// A counter in a map keeps the last changes of each replica. It must not keep all.
func TestCounterInMapStaysSmall(t *testing.T) {
	m, peer := crdt.NewORMap[string, *crdt.GCounter]("a"), crdt.NewORMap[string, *crdt.GCounter]("b")
	for i := range 20_000 {
		delta := m.Update("k", func(c *crdt.GCounter) { c.Add(1) })
		if i%3 > 0 { // a third of the deltas is lost
			peer.Merge(delta)
		}
	}
	require.Less(t, len(encode(t, m)), 1500)
	peer.Merge(m)
	views, _ := peer.Get("k")
	require.EqualValues(t, 20_000, views.Value())
	require.Equal(t, string(encode(t, m)), string(encode(t, peer)))
}

// A replica that was only slow is combined by mistake. What it counts from then on is not lost.
func TestCombineALiveReplicaByMistake(t *testing.T) {
	a, slow := crdt.NewGCounter("a"), crdt.NewGCounter("slow")
	a.Merge(crdt.NewGCounter("z").Add(1))
	a.Merge(slow.Add(2))
	slow.Merge(a.Combine(func(string) bool { return true }))
	require.EqualValues(t, 3, slow.Value())
	a.Merge(slow.Add(4))
	require.EqualValues(t, 7, a.Value())
	require.EqualValues(t, 7, slow.Value())
}

// The replica pod-1 is running, and pod-2 and pod-3 are gone.
func TestPruneAndCombineWithEveryFormOfName(t *testing.T) {
	for form, keep := range map[string]func(string) bool{
		"running names":          func(r string) bool { return r == "pod-1" },
		"running IDs":            func(r string) bool { return r == "pod-1#7" },
		"running names of a job": func(r string) bool { return r == "pod-1" || !strings.HasPrefix(r, "pod") },
		"running IDs of a job":   func(r string) bool { return r == "pod-1#7" || !strings.HasPrefix(r, "pod") },
		"stopped IDs":            func(r string) bool { return r != "pod-2#7" && r != "pod-3#7" },
		"stopped prefixes":       func(r string) bool { return !strings.HasPrefix(r, "pod-2#") && !strings.HasPrefix(r, "pod-3#") },
	} {
		isGone := func(r string) bool { return !keep(r) }
		add := func(c *crdt.GCounter) { c.Add(1) }
		set, counter, nested := crdt.NewORSet[string]("z"), crdt.NewGCounter("z"), crdt.NewORMap[int, *crdt.GCounter]("z")
		for _, replica := range []string{"pod-1#7", "pod-2#7", "pod-3#7"} {
			set.Merge(crdt.NewORSet[string](replica).Add("x"))
			counter.Merge(crdt.NewGCounter(replica).Add(1))
			nested.Merge(crdt.NewORMap[int, *crdt.GCounter](replica).Update(0, add))
		}
		set.Clear()
		require.Equal(t, 2, set.Prune(keep), form)
		require.EqualValues(t, 1, set.Seen().Get("pod-1#7"), form)

		require.EqualValues(t, 2, counter.Combine(isGone).Value(), form)
		counter.Merge(crdt.NewGCounter("pod-1#7").Add(11))
		require.EqualValues(t, 13, counter.Value(), form)
		require.Equal(t, 1, counter.Prune(keep), form)

		delta := nested.Update(0, func(c *crdt.GCounter) { c.Combine(isGone) })
		require.Equal(t, `{"0":2}`, delta.String(), form)
	}
}

// The names are those of package replicate. pod#1 is running, and pod#2 and pod#3 are gone.
func TestCombineWithTheIDsOfValues(t *testing.T) {
	seen := []string{"pod#1~AAAAAAA", "pod#2~AAAAAAA", "pod#3~AAAAAAA"}
	for form, test := range map[string]struct {
		isGone   func(string) bool
		combined uint64
	}{
		"running names":        {func(r string) bool { return r != "pod" }, 0},
		"running IDs":          {func(r string) bool { return r != "pod#1" }, 2},
		"running whole names":  {func(r string) bool { return r != seen[0] }, 2},
		"stopped IDs":          {func(r string) bool { return r == "pod#2" || r == "pod#3" }, 2},
		"other IDs of a name":  {func(r string) bool { return strings.HasPrefix(r, "pod#") && r != "pod#1" }, 2},
		"seen but not running": {func(r string) bool { return slices.Contains(seen, r) && r != "pod#1" }, 0},
	} {
		counter := crdt.NewGCounter("z")
		for _, replica := range seen {
			counter.Merge(crdt.NewGCounter(replica).Add(1))
		}
		require.Equal(t, test.combined, counter.Combine(test.isGone).Value(), form)
		counter.Merge(crdt.NewGCounter(seen[0]).Add(11))
		require.EqualValues(t, 13, counter.Value(), form)
	}
}

func TestUnusedDeltaOfGCounterIsNotAllocated(t *testing.T) {
	if testing.CoverMode() != "" {
		t.Skip("coverage counters keep Add from being inlined")
	}
	c := crdt.NewGCounter("a")
	require.Zero(t, testing.AllocsPerRun(100, func() { c.Add(1) }))
}
