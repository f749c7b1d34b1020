package crdt_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/crdt"
)

type pageViews = crdt.ORMap[string, *crdt.GCounter]

func countView(m *pageViews, page string) *pageViews {
	return m.Update(page, func(n *crdt.GCounter) { n.Add(1) })
}

// A merge takes a shortcut for a delta that knows one replica. A change of another key by another
// replica, which the receiver has already, turns the shortcut off and changes nothing else.
func TestADeltaOfOneReplicaMergesLikeAnyOther(t *testing.T) {
	newMap := crdt.NewORMap[string, *crdt.GCounter]
	for seed := range uint64(5) {
		random := rand.New(rand.NewPCG(seed, 0))
		known := countView(newMap("other"), "/other")
		short, long := newMap("short"), newMap("long")
		short.Merge(known)
		long.Merge(known)
		writers := []*pageViews{newMap("a"), newMap("b"), newMap("c")}
		var deltas []*pageViews
		for range 400 {
			switch writer := writers[random.IntN(len(writers))]; random.IntN(100) {
			case 0:
				deltas = append(deltas, writer.Remove("/home"))
			case 1:
				writer.Merge(writers[random.IntN(len(writers))])
			default:
				deltas = append(deltas, countView(writer, "/home"))
			}
			if len(deltas) == 0 {
				continue
			}
			delta := deltas[max(0, len(deltas)-1-random.IntN(4))] // some are late, repeated or lost
			wider := newMap("unused").Remove()                    // an empty delta
			wider.Merge(delta)
			wider.Merge(known)
			require.Equal(t, long.Merge(wider), short.Merge(delta))
			require.Equal(t, encode(t, long), encode(t, short))
		}
	}
}

// Merge one increment into a counter that many replicas have changed before.
func BenchmarkORMapMergeIntoOldCounter(b *testing.B) {
	for _, replicas := range []int{10, 1000} {
		b.Run(fmt.Sprintf("replicas=%d", replicas), func(b *testing.B) {
			all := crdt.NewORMap[string, *crdt.GCounter]("reader")
			for i := range replicas {
				gone := crdt.NewORMap[string, *crdt.GCounter](fmt.Sprint("pod-", i))
				for range 200 {
					countView(gone, "/home")
				}
				all.Merge(gone)
			}
			writer := crdt.NewORMap[string, *crdt.GCounter]("pod-5-new")
			b.ReportAllocs()
			for b.Loop() {
				all.Merge(countView(writer, "/home"))
			}
		})
	}
}
