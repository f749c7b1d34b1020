package quorum_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/ring"
	"github.com/parley-go/parley/transport/sim"
)

func allChangeKeys() (keys []string) {
	for i := range changeKeys {
		keys = append(keys, key(i))
	}
	return keys
}

// addToAll calls Put without Get for all keys at once, and returns those that it has acknowledged.
func (c *changeWorld) addToAll(via, value string) (acknowledged []string) {
	errs, carts := make([]error, changeKeys), c.carts[via]
	var calls sync.WaitGroup
	for i := range errs {
		calls.Go(func() { errs[i] = carts.Put(c.T().Context(), key(i), []byte(value), nothingSeen) })
	}
	calls.Wait()
	for i, err := range errs {
		if err == nil {
			acknowledged = append(acknowledged, key(i))
		}
	}
	return acknowledged
}

func (c *changeWorld) requireDeleted(keys []string, value string) {
	c.T().Helper()
	for _, key := range keys {
		values, _, err := c.carts["a"].Get(c.T().Context(), key)
		require.NoError(c.T(), err)
		require.NotContains(c.T(), text(values), value, deletionsStay)
	}
}

// The first call waits for the other dead node. The second one names only that node, and ends both changes.
func TestTwoDeadNodesAreRemovedWithOneCallEach(t *testing.T) {
	simulateChange(t, 1, func(t *testing.T, c *changeWorld) {
		c.reconfigure("a", 1, "a", "b", "c", "d", "e")
		c.stop("d", true)
		c.stop("e", true)
		c.wait(10 * time.Second)
		err := c.nodes["a"].Reconfigure(c.within(5*time.Second), withLost(epoch(2, "a", "b", "c", "e"), "d"))
		require.ErrorContains(t, err, "e: ")
		err = c.nodes["a"].Reconfigure(c.within(10*time.Second), withLost(epoch(3, abc...), "e"))
		require.NoError(t, err, "both changes must end")
		c.requireCarts(allChangeKeys(), "old")
	})
}

// With an N of 1, c is the only new owner of some keys of d. It dies before it has copied them.
func TestALostNewOwnerGivesUpNoKeyOfALeavingNode(t *testing.T) {
	sim.Run(t, sim.Config{Faults: nearLinks}, func(w *sim.World) {
		t, c := w.T(), &changeWorld{world: newWorld(w, siblings(quorum.Config{N: 1}), "a", "b", "c", "d")}
		c.join("a", "b", "c", "d")
		keys := slices.DeleteFunc(c.addToAll("a", "old"), func(key string) bool { return c.stored("d", key) == "" })
		c.stop("c", true)
		require.Error(t, c.nodes["a"].Reconfigure(c.within(10*time.Second), epoch(1, abc...)))
		require.NoError(t, c.nodes["a"].Reconfigure(c.within(time.Minute), withLost(epoch(2, "a", "b"), "c")))
		c.requireCarts(keys, "old")
	})
}

// The others have copied from the leaving node d when it acknowledges writes together with c. It returns
// only after c is declared lost.
func TestALostNewOwnerGivesUpNoWriteThatALeavingNodeHas(t *testing.T) {
	simulateChange(t, 1, func(t *testing.T, c *changeWorld) {
		staying := []string{"a", "b", "e"}
		c.reconfigure("a", 1, "a", "b", "c", "d", "e")
		c.Partition([]string{"c"}, staying)
		require.Error(t, c.nodes["a"].Reconfigure(c.within(10*time.Second), epoch(2, "a", "b", "c", "e")))
		c.Partition([]string{"c", "d"}, staying)
		c.wait(5 * time.Second)
		keys := slices.DeleteFunc(c.addToAll("d", "new"), func(key string) bool { return !strings.Contains(c.stored("d", key), "new") })
		require.NotEmpty(t, keys)
		c.stop("c", true)
		time.AfterFunc(10*time.Second, c.Heal)
		require.NoError(t, c.nodes["a"].Reconfigure(c.within(time.Minute), withLost(epoch(3, staying...), "c")))
		c.requireCarts(keys, "new old")
	})
}

// This is a limit in known-faults.md. All have copied, and c and the leaving node d miss the switch.
func TestANodeThatIsLostAfterTheCopyGivesUpWritesOnlyWithAWOf1(t *testing.T) {
	for _, w := range []int{1, 2} {
		t.Run(fmt.Sprint("W=", w), func(t *testing.T) {
			simulateChange(t, w, func(t *testing.T, c *changeWorld) {
				staying, a := []string{"a", "b", "e"}, c.nodes["a"]
				c.reconfigure("a", 1, "a", "b", "c", "d", "e")
				c.wait(3 * time.Second)
				var removal sync.WaitGroup
				removal.Go(func() { _ = a.Reconfigure(c.within(10*time.Second), epoch(2, "a", "b", "c", "e")) })
				eventually(t, "all have copied", func() bool {
					s := a.Status()
					return s.Changing && s.Progress == 1 &&
						!slices.ContainsFunc(s.Peers, func(p quorum.PeerStatus) bool { return p.Progress < 1 || !p.Copied })
				})
				c.Partition([]string{"c", "d"}, staying)
				removal.Wait()
				require.True(t, a.Status().Changing)
				keys := slices.DeleteFunc(c.addToAll("d", "new"), func(key string) bool { return !strings.Contains(c.stored("d", key), "new") })
				require.Equal(t, w == 1, len(keys) > 0, "a higher W needs a second new owner")
				c.stop("c", true)
				time.AfterFunc(10*time.Second, c.Heal)
				require.NoError(t, a.Reconfigure(c.within(time.Minute), withLost(epoch(3, staying...), "c")))
				if w > 1 {
					for _, key := range allChangeKeys() {
						values, _, err := c.carts["a"].Get(t.Context(), key)
						require.NoError(t, err)
						require.Contains(t, text(values), "old")
					}
				}
				c.requireCarts(keys, "old")
			})
		})
	}
}

// The removal of c waits for d, and is taken back.
func TestAChangeThatIsTakenBackEndsTheDeclarationOfALoss(t *testing.T) {
	simulateChange(t, 1, func(t *testing.T, c *changeWorld) {
		c.reconfigure("a", 1, "a", "b", "c", "d", "e")
		c.stop("c", false)
		c.stop("d", false)
		require.Error(t, c.nodes["a"].Reconfigure(c.within(10*time.Second), withLost(epoch(2, "a", "b", "d", "e"), "c")))
		require.Error(t, c.nodes["a"].Reconfigure(c.within(10*time.Second), epoch(3, "a", "b", "c", "d", "e")))
		c.restart("d")
		c.wait(10 * time.Second)
		require.Less(t, c.nodes["a"].Status().Progress, 1.0, "a must still wait for the writes of c")
	})
}

// The call fails, because another change has its number.
func TestARefusedEpochDeclaresNoNodeLost(t *testing.T) {
	simulateChange(t, 1, func(t *testing.T, c *changeWorld) {
		keys := c.replaceApart("new")
		grown := epoch(1, "a", "b", "c", "d", "e")
		require.Error(t, c.nodes["a"].Reconfigure(c.within(5*time.Second), grown))
		require.Error(t, c.nodes["a"].Reconfigure(c.within(5*time.Second), withLost(epoch(1, "a", "b", "d"), "c")))
		require.True(t, c.nodes["a"].Status().Changing, "the first change must still wait for c")
		c.Heal()
		require.NoError(t, c.nodes["a"].Reconfigure(c.within(time.Minute), grown))
		c.requireCarts(keys, "new")
	})
}

// The change waits for the healer, which must not wait for the lost node.
func TestADamagedRecordDoesNotKeepADeadNodeAMember(t *testing.T) {
	simulateFounded(t, 1, abc, func(t *testing.T, c *world) {
		c.join("d")
		c.stop("c", true)
		c.damage("k", "a")
		require.NoError(t, c.putCart("b", "new", nothingSeen))
		c.wait(5 * time.Second)
		require.NoError(t, c.nodes["a"].Reconfigure(c.within(30*time.Second), withLost(epoch(1, "a", "b", "d"), "c")))
		c.wait(5 * time.Second)
		require.Zero(t, c.nodes["a"].Stats().Damaged)
		c.requireCart("a", "new old")
	})
}

// A client has missed the removal of c, which prepares its writes. c is erased and added again before they arrive.
func TestAWriteOfANodeThatIsAddedAgainRevivesNoValue(t *testing.T) {
	simulateChange(t, 2, func(_ *testing.T, c *changeWorld) {
		staying := []string{"a", "b", "d"}
		c.Partition([]string{"c", "e"}, staying)
		c.reconfigure("a", 1, staying...)
		keys := c.replaceKeys("a", "")
		c.passLifetime()
		c.Heal()
		c.Partition([]string{"c"}, staying)
		for _, name := range staying {
			c.Link("e", name).Set(sim.Faults{Delay: sim.Constant(400 * time.Millisecond)})
		}
		var writer sync.WaitGroup
		writer.Go(func() { c.addToAll("e", "new") })
		time.Sleep(100 * time.Millisecond)
		c.replaceDisks("c")
		c.Heal()
		c.reconfigure("a", 2, "a", "b", "c", "d")
		writer.Wait()
		c.wait(5 * time.Second)
		c.requireDeleted(keys, "old")
	})
}

// c misses the deletions and the addition of e, and does not reach e during its removal.
func TestARemovedNodeThatHasMissedAChangeRevivesNoValue(t *testing.T) {
	simulateChange(t, 1, func(t *testing.T, c *changeWorld) {
		for range 8 { // keeps the marks moving, so that c is a step behind
			c.offset.Add(int64(20 * time.Minute))
			c.wait(500 * time.Millisecond)
		}
		c.addToAll("a", "deleted")
		c.isolate("c")
		keys := c.replaceKeys("a", "")
		c.stop("a", false) // drops the hints
		c.restart("a")
		require.Error(t, c.nodes["a"].Reconfigure(c.within(5*time.Second), epoch(1, "a", "b", "c", "d", "e")))
		c.Heal()
		c.Partition([]string{"c"}, []string{"e"})
		c.wait(5 * time.Second)
		require.NoError(t, c.nodes["a"].Reconfigure(c.within(time.Minute), withLost(epoch(2, "a", "b", "d", "e"), "c")))
		c.Heal()
		c.passLifetime()
		c.stop("c", false)
		c.restart("c")
		c.wait(5 * time.Second)
		c.requireCarts(keys, "")
	})
}

// e replaces d, and the two are cut off together.
func TestALeavingAndAJoiningNodeAcknowledgeNothingAlone(t *testing.T) {
	simulateChange(t, 2, func(t *testing.T, c *changeWorld) {
		var operator sync.WaitGroup
		defer operator.Wait()
		operator.Go(func() { _ = c.nodes["a"].Reconfigure(c.within(time.Second), epoch(1, "a", "b", "c", "e")) })
		eventually(t, "the change has begun", func() bool { return c.nodes["d"].Status().Changing && c.nodes["e"].Status().Changing })
		c.Partition(abc, []string{"d", "e"})
		require.Empty(t, c.addToAll("d", "new"))
	})
}

// The leaving node serves clients too.
func TestAHealthyReplacementFailsNoCallOfSiblings(t *testing.T) {
	for _, w := range []int{1, 2} {
		t.Run(fmt.Sprint("W=", w), func(t *testing.T) {
			simulateChange(t, w, func(t *testing.T, c *changeWorld) {
				var ended atomic.Bool
				var clients sync.WaitGroup
				for i, name := range []string{"a", "b", "c", "d", "e"} {
					carts := c.carts[name]
					clients.Go(func() {
						for k := i; !ended.Load(); k = (k + 5) % changeKeys {
							_, seen, err := carts.Get(t.Context(), key(k))
							if !assert.NoError(t, err) || !assert.NoError(t, carts.Put(t.Context(), key(k), []byte("new"), seen)) {
								return
							}
						}
					})
				}
				time.Sleep(50 * time.Millisecond)
				c.reconfigure("a", 1, "a", "b", "d", "e")
				time.Sleep(50 * time.Millisecond)
				ended.Store(true)
				clients.Wait()
				c.stop("c", true)
				c.requireCarts(allChangeKeys(), "new")
			})
		})
	}
}

// e has copied records when the change is replaced, so it must not be refused for having some.
func TestAChangeOfSiblingsGoesOnWithoutADeadJoiner(t *testing.T) {
	simulateChange(t, 1, func(t *testing.T, c *changeWorld) {
		c.join("f")
		var operator sync.WaitGroup
		operator.Go(func() { _ = c.nodes["a"].Reconfigure(c.within(10*time.Second), epoch(1, "a", "b", "c", "d", "e", "f")) })
		eventually(t, "the change has begun", func() bool { return c.carts["a"].Status().Changing })
		c.Crash("f")
		operator.Wait()
		require.NotZero(t, c.storages["e"].Len())
		c.reconfigure("a", 2, "a", "b", "c", "d", "e")
		c.requireCarts(allChangeKeys(), "old")
	})
}

// A program repeats its last epoch at each start.
func TestAnEpochThatIsCompleteWaitsForNoMember(t *testing.T) {
	simulateChange(t, 1, func(_ *testing.T, c *changeWorld) {
		c.reconfigure("a", 1, "a", "b", "c", "d", "e")
		c.stop("c", false)
		c.stop("a", false)
		c.restart("a")
		c.reconfigure("a", 1, "a", "b", "c", "d", "e")
	})
}

// With a W of 1, any other owner may have the only copy. But a and b are in one zone, so they share no key.
func TestWithAWOf1ANewDiskWaitsForEachOtherOwnerAndNoOtherNode(t *testing.T) {
	sim.Run(t, sim.Config{Faults: nearLinks}, func(w *sim.World) {
		names := []string{"a", "b", "c", "d", "e", "f"}
		t, c := w.T(), newWorld(w, siblings(quorum.Config{}))
		var nodes []ring.Node
		for i, name := range names {
			nodes = append(nodes, ring.Node{Name: name, Zone: fmt.Sprint(i / 2)})
		}
		var err error
		c.ring, err = ring.New(ring.Config{VirtualNodes: 16}, nodes...)
		require.NoError(t, err)
		c.join(names...)
		c.stop("b", false)
		c.stop("c", false)
		c.replaceDisks("a")
		require.ErrorContains(t, c.nodes["a"].Ready(c.within(10*time.Second)), "c: ")
		c.restart("c")
		c.ready("a")
	})
}
