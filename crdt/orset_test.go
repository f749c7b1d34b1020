package crdt_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/crdt"
)

func TestRemovalArrivesBeforeAddition(t *testing.T) {
	a, b := crdt.NewORSet[string]("a"), crdt.NewORSet[string]("b")
	add := a.Add("x")
	b.Merge(add)
	remove := b.Remove("x")
	late := crdt.NewORSet[string]("c")
	late.Merge(remove)
	late.Merge(add)
	require.False(t, late.Contains("x"))

	m := crdt.NewORMap[string, *crdt.GCounter]("a")
	count := m.Update("k", func(c *crdt.GCounter) { c.Add(1) })
	removed := m.Remove("k")
	peer := crdt.NewORMap[string, *crdt.GCounter]("c")
	peer.Merge(removed)
	peer.Merge(count)
	require.False(t, peer.Contains("k"))
}

func TestElementAddedAgainAfterRemoval(t *testing.T) {
	a, b := crdt.NewORSet[string]("a"), crdt.NewORSet[string]("b")
	first := a.Add("x")
	b.Merge(first)
	removed := b.Remove("x")
	again := b.Add("x")
	for _, order := range [][]*crdt.ORSet[string]{{first, removed, again}, {again, removed, first}, {removed, again, first}, {again, first, again, removed}} {
		c := crdt.NewORSet[string]("c")
		for _, delta := range order {
			c.Merge(delta)
		}
		require.True(t, c.Contains("x"))
	}
	// An addition that the removal has not seen.
	concurrent := a.Add("x")
	b.Merge(removed)
	b.Remove("x")
	b.Merge(concurrent)
	require.True(t, b.Contains("x"))
}

func TestLostRepeatedAndReorderedDeltas(t *testing.T) {
	a, b := crdt.NewORSet[int]("a#1"), crdt.NewORSet[int]("b")
	var deltas []*crdt.ORSet[int]
	for i := range 100 {
		deltas = append(deltas, a.Add(i))
	}
	for i := 99; i >= 0; i -= 3 { // in reverse order; two of three are lost, the others arrive twice
		require.True(t, b.Merge(deltas[i]))
		require.False(t, b.Merge(deltas[i]))
	}
	require.Equal(t, 34, b.Len())
	require.Equal(t, "a#1=1", b.Seen().String(), "changes before the first gap")
	removed := a.Remove(98)
	b.Merge(removed) // the delta of the addition was lost
	b.Merge(deltas[98])
	require.False(t, b.Contains(98))
	require.True(t, b.Merge(a), "a full state brings everything")
	require.Equal(t, 99, b.Len())
	require.Equal(t, string(encode(t, a)), string(encode(t, b)))
	require.Equal(t, "a#1=100", b.Seen().String())
}

// The causal context must become small again when all deltas have arrived.
func TestLateDeltasCloseGaps(t *testing.T) {
	a, b := crdt.NewORSet[int]("a"), crdt.NewORSet[int]("b")
	var odd []*crdt.ORSet[int]
	for i := range 2000 {
		delta := a.Add(i)
		if i%2 == 0 {
			b.Merge(delta)
		} else {
			odd = append(odd, delta)
		}
		b.Merge(a.Remove(i))
	}
	for _, delta := range slices.Backward(odd) {
		b.Merge(delta)
	}
	require.Zero(t, b.Len())
	require.Equal(t, string(encode(t, a)), string(encode(t, b)))
	require.Less(t, len(encode(t, b)), 24)
}

// Add and Remove with several elements make a single delta.
func TestAddAndRemoveSeveralElements(t *testing.T) {
	a, b := crdt.NewORSet[string]("a"), crdt.NewORSet[string]("b")
	b.Merge(a.Add("x", "y", "z", "x"))
	require.Equal(t, "x y z", joinSorted(slices.Collect(b.All())))
	b.Merge(a.Remove("x", "z", "unknown"))
	require.Equal(t, "y", joinSorted(slices.Collect(b.All())))
	require.Equal(t, string(encode(t, a)), string(encode(t, b)))

	c, d := crdt.NewRWSet[string]("c"), crdt.NewRWSet[string]("d")
	d.Merge(c.Add("x", "y"))
	d.Merge(c.Remove("x", "z"))
	require.Equal(t, []string{"y"}, slices.Collect(d.All()))
	require.Equal(t, string(encode(t, c)), string(encode(t, d)))
	require.Zero(t, new(crdt.ORSet[string]).Len())
	require.False(t, b.Merge(a.Add()), "no elements, no change")
}

func TestAddAllocatesTwice(t *testing.T) {
	set := crdt.NewORSet[int]("a")
	set.Add(0, 1, 2)
	n := 0
	require.LessOrEqual(t, testing.AllocsPerRun(100, func() {
		n++
		set.Add(n % 3)
	}), 2.0)
}
