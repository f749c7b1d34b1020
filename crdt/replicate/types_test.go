package replicate_test

import (
	"testing"
	"time"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/transport/sim"
)

// converges changes a value on two nodes, alone and in an ORMap.
func converges[S crdt.Nestable[S]](t *testing.T, newValue func(string) S, changes ...func(S, int) S) {
	convergesAlone(t, newValue, changes)
	type nested = *crdt.ORMap[int, S]
	inMap := []func(nested, int) nested{func(m nested, n int) nested { return m.Remove(n) }}
	for _, change := range changes {
		inMap = append(inMap, func(m nested, n int) nested { return m.Update(0, func(s S) { change(s, n) }) })
	}
	convergesAlone(t, crdt.NewORMap[int, S], inMap)
}

func convergesAlone[S crdt.State[S]](t *testing.T, newValue func(string) S, changes []func(S, int) S) {
	sim.Seeds(t, 1, func(t *testing.T, seed uint64) {
		runCluster(t, sim.Config{Seed: seed, Faults: sim.Faults{Drop: 0.05}}, newValue, func(c *cluster[S]) {
			c.config.Peers, c.config.HistoryBytes = []string{"a", "b"}, 1024
			c.start("a", "b")
			random := c.Rand("test")
			for range 100 {
				node := c.nodes[c.config.Peers[random.IntN(2)]]
				c.NoError(node.Update(c.ctx, "x", func(s S) {
					for range 1 + random.IntN(3) {
						changes[random.IntN(len(changes))](s, random.IntN(8))
					}
				}))
				time.Sleep(time.Millisecond)
			}
			for _, node := range c.nodes {
				c.NoError(node.Wait(c.within(time.Minute), 1))
			}
			c.requireEqualBytes("a", "b")
		})
	})
}

func unnamed[T any](string) *T { return new(T) }

func add[S interface{ Add(...int) S }](s S, n int) S       { return s.Add(n) }
func remove[S interface{ Remove(...int) S }](s S, n int) S { return s.Remove(n) }
func enable[S interface{ Enable() S }](s S, _ int) S       { return s.Enable() }
func disable[S interface{ Disable() S }](s S, _ int) S     { return s.Disable() }

func TestEveryTypeConverges(t *testing.T) {
	type (
		lwwSet   = *crdt.LWWSet[int]
		lwwMap   = *crdt.LWWMap[int, int]
		register = *crdt.LWWRegister[time.Time]
	)
	converges(t, crdt.NewORSet[int], add, remove)
	converges(t, crdt.NewRWSet[int], add, remove)
	converges(t, unnamed[crdt.GSet[int]], add)
	converges(t, unnamed[crdt.TwoPhaseSet[int]], add, remove)
	converges(t, crdt.NewEWFlag, enable, disable)
	converges(t, crdt.NewDWFlag, enable, disable)
	converges(t, crdt.NewGCounter, func(c *crdt.GCounter, n int) *crdt.GCounter { return c.Add(uint64(n)) })
	converges(t, crdt.NewPNCounter, func(c *crdt.PNCounter, n int) *crdt.PNCounter { return c.Add(int64(n - 3)) })
	converges(t, crdt.NewMVRegister[int], (*crdt.MVRegister[int]).Set)
	converges(t, crdt.NewLWWRegister[time.Time], func(r register, _ int) register { return r.Set(1, time.Now()) })
	converges(t, unnamed[crdt.LWWSet[int]],
		func(s lwwSet, n int) lwwSet { return s.Add(1, n) }, func(s lwwSet, n int) lwwSet { return s.Remove(1, n) })
	converges(t, crdt.NewLWWMap[int, int],
		func(m lwwMap, n int) lwwMap { return m.Set(1, n%3, n) }, func(m lwwMap, n int) lwwMap { return m.Remove(1, n) })
}
