package replicate_test

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
	"github.com/parley-go/parley/vclock"
)

// mergesLikeTwoObjects merges two values of a Store, alone and in an ORMap. The result must be that
// of two objects outside a Store.
func mergesLikeTwoObjects[S crdt.Nestable[S]](t *testing.T, newValue func(string) S, change func(S, int) S) {
	mergesAlone(t, newValue, change)
	mergesAlone(t, crdt.NewORMap[int, S], func(m *crdt.ORMap[int, S], n int) *crdt.ORMap[int, S] {
		return m.Update(n, func(s S) { change(s, n) })
	})
}

func mergesAlone[S crdt.State[S]](t *testing.T, newValue func(string) S, change func(S, int) S) {
	runCluster(t, sim.Config{}, newValue, func(c *cluster[S]) {
		c.start("a", "b")
		a := c.nodes["a"]
		c.NoError(a.Update(c.ctx, "user", func(s S) { change(s, 1) }))
		c.NoError(a.Update(c.ctx, "guest", func(s S) { change(s, 2) }))
		c.NoError(a.View(c.ctx, "guest", func(guest S) {
			c.NoError(a.Update(c.ctx, "user", func(user S) { user.Merge(guest) }))
		}))
		c.NoError(a.Wait(c.ctx, 1))
		c.requireEqualBytes("a", "b")

		var want []string
		for _, other := range []string{"x", "z"} { // an MVRegister lists its values in the order of the names
			object := newValue("y")
			change(object, 1)
			object.Merge(change(newValue(other), 2))
			want = append(want, object.String())
		}
		c.NoError(a.View(c.ctx, "user", func(user S) { c.Contains(want, user.String(), "%T", user) }))
	})
}

func TestMergingTwoValuesLosesNothing(t *testing.T) {
	type (
		lwwSet   = *crdt.LWWSet[int]
		lwwMap   = *crdt.LWWMap[int, int]
		register = *crdt.LWWRegister[int]
	)
	mergesLikeTwoObjects(t, crdt.NewORSet[int], add)
	mergesLikeTwoObjects(t, crdt.NewRWSet[int], add)
	mergesLikeTwoObjects(t, unnamed[crdt.GSet[int]], add)
	mergesLikeTwoObjects(t, unnamed[crdt.TwoPhaseSet[int]], add)
	mergesLikeTwoObjects(t, crdt.NewEWFlag, enable)
	mergesLikeTwoObjects(t, crdt.NewDWFlag, enable)
	mergesLikeTwoObjects(t, crdt.NewGCounter, func(c *crdt.GCounter, n int) *crdt.GCounter { return c.Add(uint64(n)) })
	mergesLikeTwoObjects(t, crdt.NewPNCounter, func(c *crdt.PNCounter, n int) *crdt.PNCounter { return c.Add(int64(-n)) })
	mergesLikeTwoObjects(t, crdt.NewMVRegister[int], (*crdt.MVRegister[int]).Set)
	mergesLikeTwoObjects(t, crdt.NewLWWRegister[int], func(r register, n int) register { return r.Set(vclock.Stamp(n), n) })
	mergesLikeTwoObjects(t, unnamed[crdt.LWWSet[int]], func(s lwwSet, n int) lwwSet { return s.Add(1, n) })
	mergesLikeTwoObjects(t, crdt.NewLWWMap[int, int], func(m lwwMap, n int) lwwMap { return m.Set(1, n, n) })
}

func (c sets) copyOf(node, name string) set {
	copied := crdt.NewORSet[string]("phone")
	c.NoError(c.nodes[node].View(c.ctx, name, func(s set) { copied.Merge(s) }))
	return copied
}

func (c sets) merge(node, name string, other set) {
	c.NoError(c.nodes[node].Update(c.ctx, name, func(s set) { s.Merge(other) }))
}

func TestMergingACopyFromBeforeADeletionLosesNothing(t *testing.T) {
	runSets(t, func(c sets) {
		c.start("a")
		c.add("a", "cart", "milk")
		old := c.copyOf("a", "cart")
		c.NoError(c.nodes["a"].Delete(c.ctx, "cart"))
		c.add("a", "cart", "tea")
		c.merge("a", "cart", old)
		c.Equal([]string{"milk", "tea"}, c.elements("a", "cart"))
	})
}

func TestOfflineCopyRemovesWhatItHasSeen(t *testing.T) {
	runSets(t, func(c sets) {
		c.start("a")
		c.add("a", "cart", "bread", "milk")
		phone := c.copyOf("a", "cart")
		phone.Remove("milk")
		phone.Add("tea")
		c.add("a", "cart", "rice")
		c.merge("a", "cart", phone)
		c.Equal([]string{"bread", "rice", "tea"}, c.elements("a", "cart"))
	})
}

func TestValueKeepsOneReplicaNameThroughCompactionsAndRestarts(t *testing.T) {
	runSets(t, func(c sets) {
		c.config.Peers = []string{"a"}
		c.disks["a"] = raft.NewMemoryStorage()
		for range 2 {
			c.start("a")
			for _, element := range kilobytes(20) {
				c.add("a", "cart", element)
				c.Wait()
			}
			c.Equal(1, c.copyOf("a", "cart").Seen().Len())
			c.crash("a")
		}
	})
}

func TestLWWValueHasOnlyTheReplicaNameOfItsNode(t *testing.T) {
	runCluster(t, sim.Config{}, crdt.NewLWWMap[int, int], func(c *cluster[*crdt.LWWMap[int, int]]) {
		c.start("a")
		c.NoError(c.nodes["a"].Update(c.ctx, "x", func(m *crdt.LWWMap[int, int]) { m.Set(1, 2, 3) }))
		want := crdt.NewLWWMap[int, int](c.nodes["a"].Status().Replica).Set(1, 2, 3)
		c.Equal(string(must(want.MarshalBinary())), c.encodings("a")["x"])
	})
}

// The node with the longest possible name counts in three processes, of which the last one still runs.
func TestCombineKnowsNodesByStatusReplica(t *testing.T) {
	long := strings.Repeat("n", crdt.MaxName-10)
	for _, listsRunning := range []bool{true, false} {
		runCluster(t, sim.Config{}, crdt.NewGCounter, func(c *cluster[*crdt.GCounter]) {
			c.config.Peers = []string{"a", long}
			c.start("a", long)
			count := func() {
				c.NoError(c.nodes[long].Update(c.ctx, "n", increment))
				c.NoError(c.nodes[long].Wait(c.ctx, 1))
			}
			stopped := map[string]bool{}
			for range 2 {
				count()
				stopped[c.nodes[long].Status().Replica] = true
				c.crash(long)
				c.start(long)
			}
			count()
			isGone := func(replica string) bool { return stopped[replica] }
			if listsRunning {
				isGone = func(replica string) bool { return replica != c.nodes[long].Status().Replica }
			}
			c.NoError(c.nodes[long].Update(c.ctx, "n", increment))
			c.NoError(c.nodes["a"].Update(c.ctx, "n", func(n *crdt.GCounter) { n.Combine(isGone) }))
			c.sleep(time.Second)
			c.NoError(c.nodes["a"].View(c.ctx, "n", func(n *crdt.GCounter) {
				c.EqualValues(4, n.Value())
				c.Equal(2, n.Seen().Len())
			}))
		})
	}
}

// A program may announce the argument of newValue, so that Combine on other nodes keeps that replica.
func TestCombineKnowsNodesByTheArgumentOfNewValue(t *testing.T) {
	for _, cutsValueID := range []bool{false, true} {
		var running sync.Map
		newValue := func(replica string) *crdt.GCounter {
			announced := replica
			if cutsValueID {
				announced, _, _ = strings.Cut(replica, "~")
			}
			node, _, _ := strings.Cut(replica, "#")
			running.Store(node, announced)
			return crdt.NewGCounter(replica)
		}
		isGone := func(replica string) bool {
			node, _, _ := strings.Cut(replica, "#")
			announced, _ := running.Load(node)
			return announced != replica
		}
		runCluster(t, sim.Config{}, newValue, func(c *cluster[*crdt.GCounter]) {
			c.start("a", "b")
			a, b := c.nodes["a"], c.nodes["b"]
			c.NoError(b.Update(c.ctx, "n", increment))
			c.NoError(b.Update(c.ctx, "other", increment))
			c.NoError(b.Wait(c.ctx, 1))
			c.False(isGone(b.Status().Replica))
			c.NoError(a.Update(c.ctx, "n", func(n *crdt.GCounter) { n.Combine(isGone) }))
			c.NoError(b.Update(c.ctx, "n", increment))
			c.sleep(time.Second)
			c.NoError(a.View(c.ctx, "n", func(n *crdt.GCounter) { c.EqualValues(2, n.Value()) }))
		})
	}
}
