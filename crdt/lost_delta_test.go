package crdt_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/vclock"
)

// loseEachDelta makes a long history of two replicas. An observer gets all deltas except one, and
// then repairs with Since. Histories with much loss miss the faults in which later deltas hide the gap.
func (m modelTest[S]) loseEachDelta(t *testing.T, seed uint64) {
	h := &history{random: rand.New(rand.NewPCG(seed, 11))}
	writers := []S{m.newState(replicaName(0)), m.newState(replicaName(1))}
	known := opSet{}
	var deltas []S
	for step := range 100 {
		o := operation{replica: h.random.IntN(5) / 4}
		delta := m.change(h, writers[o.replica], &o, known)
		writers[1-o.replica].Merge(delta)
		known[step] = true
		h.operations, deltas = append(h.operations, o), append(deltas, delta)
	}
	want, wantBytes := m.want(h, known), encode(t, writers[0])
	for lost := range deltas {
		observer := m.newState("observer")
		for i, delta := range deltas {
			if i != lost {
				observer.Merge(delta)
			}
		}
		observer.Merge(m.decode(t, encode(t, writers[0].Since(observer.Seen()))))
		require.Equal(t, want, m.show(observer), "seed %d, delta %d is lost", seed, lost)
		require.Equal(t, wantBytes, encode(t, observer), "seed %d, delta %d is lost", seed, lost)
	}
}

// One key gets all changes here, so that they are combined, and the list of changes is long.
func TestSinceRepairsOneLostDelta(t *testing.T) {
	everyType(t, func(t *testing.T, newReplica func(string) replica, _ bool) {
		writer := newReplica("a")
		var deltas []replica
		var all []int
		for n := range 60 {
			deltas, all = append(deltas, writer.change(n)), append(all, n)
		}
		for lost := range deltas {
			observer := newReplica("b")
			for i, delta := range deltas {
				if i != lost {
					observer.merge(delta)
				}
			}
			observer.merge(writer.since(observer.Seen()))
			require.Equal(t, writer.String(), observer.String(), "delta %d is lost", lost)
			require.Equal(t, encodeAny(t, writer), encodeAny(t, observer), "delta %d is lost", lost)
			require.True(t, observer.has(all...), "delta %d is lost", lost)
		}
	})
}

func TestLargeValuesInAMap(t *testing.T) {
	requireCheapChanges(t, func(s *crdt.ORSet[int], n int) { s.Add(n) })
	requireCheapChanges(t, func(s *crdt.RWSet[int], n int) { s.Add(n) })
	requireCheapChanges(t, func(s *crdt.GSet[int], n int) { s.Add(n) })
	requireCheapChanges(t, func(s *crdt.TwoPhaseSet[int], n int) { s.Add(n) })
	requireCheapChanges(t, func(s *crdt.LWWSet[int], n int) { s.Add(1, n) })
	requireCheapChanges(t, func(m *crdt.LWWMap[int, int], n int) { m.Set(1, n, n) })
	requireCheapChanges(t, func(m *mapOfSets, n int) { m.Update("inner", func(s *stringSet) { s.Add(fmt.Sprint(n)) }) })
}

// requireCheapChanges checks that neither a change nor its repair costs more when the value is large.
func requireCheapChanges[V crdt.Nestable[V]](t *testing.T, add func(value V, n int)) {
	t.Helper()
	a, b := crdt.NewORMap[string, V]("a"), crdt.NewORMap[string, V]("b")
	n := 0
	change := func() {
		n++
		b.Merge(a.Update("k", func(value V) { add(value, n) }))
		b.Get("k")
	}
	small := testing.AllocsPerRun(8, change)
	require.Less(t, testing.AllocsPerRun(1000, change), 1.5*small, "%T", a)

	a.Update("k", func(value V) { add(value, -1) })
	missing := a.Since(b.Seen())
	require.Less(t, len(encode(t, missing)), 100, "%T", a)
	b.Merge(missing)
	require.Equal(t, a.String(), b.String())
}

// What a map shows must be what it would show after saving and loading, and replaced changes must
// not pile up.
func TestLongListsOfChanges(t *testing.T) {
	type settings = crdt.LWWMap[int, int]
	random := rand.New(rand.NewPCG(1, 2))
	replicas := []*crdt.ORMap[int, *settings]{crdt.NewORMap[int, *settings]("a"), crdt.NewORMap[int, *settings]("b")}
	for step := range 1000 {
		i := random.IntN(2)
		delta := replicas[i].Update(0, func(s *settings) {
			s.Remove(vclock.Stamp(step), random.IntN(20))
			s.Set(vclock.Stamp(step), random.IntN(20), step)
			s.Compact(vclock.Stamp(step))
		})
		switch dice := random.IntN(300); {
		case dice == 0:
			replicas[1-i].Merge(replicas[i].Remove(0))
		case dice < 20:
			replicas[1-i].Merge(replicas[i])
		case dice < 290:
			replicas[1-i].Merge(delta)
		}
		m, loaded := replicas[random.IntN(2)], new(crdt.ORMap[int, *settings])
		data := encode(t, m)
		require.NoError(t, loaded.UnmarshalBinary(data))
		require.Equal(t, loaded.String(), m.String(), "step %d", step)
		require.Less(t, len(data), 2000, "step %d", step)
	}
}
