package replicate_test

import (
	"flag"
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

func (c sets) setPeers(names ...string) {
	for _, name := range names {
		c.NoError(c.nodes[name].SetPeers(names))
	}
}

func TestReadinessFromAnIncompleteListIsNotKept(t *testing.T) {
	for _, test := range []struct {
		apart     time.Duration
		hasUpdate bool
	}{{200 * time.Millisecond, false}, {time.Minute, false}, {time.Second, true}} {
		runSets(t, func(c sets) {
			c.config.Peers = nil
			c.start("a", "b", "c")
			c.add("a", "cart", "milk")
			if test.hasUpdate {
				c.add("b", "other", "tea")
			}
			c.setPeers("b", "c")
			c.sleep(test.apart)
			c.Link("c", "a").Set(sim.Faults{Delay: sim.Constant(300 * time.Millisecond)})
			c.Link("b", "a").Set(sim.Faults{Delay: sim.Constant(300 * time.Millisecond)})
			c.setPeers("a", "b", "c")
			c.NoError(c.nodes["c"].Ready(c.within(time.Minute)))
			c.Equal([]string{"milk"}, c.elements("c", "cart"))
		})
	}
}

func TestPartOfTheDataFromAPeerThatStillCopiesIsNotEnough(t *testing.T) {
	runSets(t, func(c sets) {
		c.config.Peers, c.config.HistoryBytes = nil, 1<<10
		c.start("a", "b", "c")
		c.add("a", "large", kilobytes(500)...)
		c.Wait()
		c.Link("a", "b").Set(sim.Faults{Bandwidth: 200_000})
		c.add("b", "small", "tea")
		c.NoError(c.nodes["b"].SetPeers([]string{"a", "c"}))
		c.NoError(c.nodes["c"].SetPeers([]string{"b"}))
		c.Error(c.nodes["c"].Ready(c.within(time.Second)))
		c.Equal([]string{"tea"}, c.elements("c", "small"))
	})
}

func TestNewClusterWaitsOnceForItsListToSettle(t *testing.T) {
	runSets(t, func(c sets) {
		c.config.Peers = nil
		c.start("a", "b", "c")
		c.setPeers("a", "b")
		c.ErrorContains(c.nodes["a"].Ready(c.within(4*time.Second)), "SetPeers has added one")
		c.NoError(c.nodes["a"].Ready(c.within(2100 * time.Millisecond)))
		c.setPeers("a", "b", "c")
		c.NoError(c.nodes["a"].Ready(c.within(100 * time.Millisecond)))
		c.setPeers("a")
		c.True(c.nodes["a"].Status().Ready)
	})
}

func TestNodeThatStartsAloneWaitsForThePeersThatItGets(t *testing.T) {
	runSets(t, func(c sets) {
		c.config.Peers = []string{"a"}
		c.start("a")
		c.setPeers("a")
		c.NoError(c.Join("b").Close())
		c.NoError(c.nodes["a"].SetPeers([]string{"a", "b"}))
		c.ErrorContains(c.nodes["a"].Ready(c.within(time.Minute)), `calling "b"`)
		c.setPeers("a")
		c.True(c.nodes["a"].Status().Ready)
	})
}

func TestNewNodeThatLosesItsPeersBeforeItHasTheDataIsNotReady(t *testing.T) {
	for name, test := range map[string]struct {
		firstList []string
		copying   time.Duration
	}{
		"before the first answer":          {[]string{"a", "b"}, 0},
		"during the copy":                  {[]string{"a", "b"}, time.Second},
		"during the copy, after a mistake": {[]string{"b"}, time.Second},
	} {
		runSets(t, func(c sets) {
			c.config.Peers, c.config.HistoryBytes = []string{"a"}, 1<<10
			c.start("a")
			c.add("a", "large", kilobytes(500)...)
			c.Wait()
			c.Link("a", "b").Set(sim.Faults{Bandwidth: 200_000, Delay: sim.Constant(time.Millisecond)})
			c.config.Peers = []string{"b"}
			c.start("b")
			b := c.nodes["b"]
			c.NoError(b.SetPeers(test.firstList))
			c.setPeers("a", "b")
			c.sleep(test.copying)
			c.NoError(b.SetPeers([]string{"b"}))
			c.Error(b.Ready(c.within(10*time.Second)), name)

			c.setPeers("a", "b")
			c.NoError(b.Ready(c.within(time.Minute)), name)
			c.Len(c.elements("b", "large"), 500, name)
		})
	}
}

func TestLateFirstListNeedsAPeerThatAnswers(t *testing.T) {
	for _, start := range []func(sets, string){sets.startFromDisk, func(c sets, name string) { c.start(name) }} {
		runSets(t, func(c sets) {
			c.config.Peers, c.config.Cluster = []string{"a"}, "other"
			c.start("a")
			c.config.Peers, c.config.Cluster = []string{"b"}, "shop"
			start(c, "b")
			c.sleep(time.Minute)
			c.True(c.nodes["b"].Status().Ready)
			c.setPeers("a", "b")
			c.ErrorContains(c.nodes["b"].Ready(c.within(time.Minute)), `cluster "other"`)
		})
	}
}

func TestNodeThatHasBeenAloneWaitsForDataThatAPeerHasShown(t *testing.T) {
	for _, updatesFirst := range []bool{false, true} {
		runSets(t, func(c sets) {
			c.config.Peers, c.config.HistoryBytes = []string{"a"}, 1<<10
			c.start("a")
			c.add("a", "large", kilobytes(500)...)
			c.config.Peers = []string{"b"}
			c.start("b")
			if updatesFirst {
				c.add("b", "small", "tea")
			} else {
				c.setPeers("b")
			}
			c.sleep(time.Minute)
			c.Link("a", "b").Set(sim.Faults{Bandwidth: 200_000})
			c.setPeers("a", "b")
			c.sleep(time.Second)
			c.crash("a")
			c.Error(c.nodes["b"].Ready(c.within(time.Minute)))
		})
	}
}

func TestRestartFromStoragesDoesNotWaitForTheListToSettle(t *testing.T) {
	runSets(t, func(c sets) {
		c.config.Peers = nil
		names := []string{"a", "b", "c"}
		for _, name := range names {
			c.startFromDisk(name)
		}
		c.setPeers(names...)
		for _, name := range names {
			c.NoError(c.nodes[name].Ready(c.within(100 * time.Millisecond)))
			c.Equal(names, c.elements(name, "old"))
		}
	})
}

func TestSilentNewPeerMakesAReadyNodeUnreadyForOneTimeout(t *testing.T) {
	runSets(t, func(c sets) {
		c.config.Peers = []string{"a", "b"}
		c.start("a", "b", "c")
		a := c.nodes["a"]
		c.NoError(a.Ready(c.ctx))
		c.Partition([]string{"a", "b"}, []string{"c"})
		c.sleep(1500 * time.Millisecond)
		c.NoError(a.SetPeers([]string{"a", "b", "c"}))
		c.False(a.Status().Ready)
		c.NoError(a.Ready(c.within(1001 * time.Millisecond)))
	})
}

func TestFirstListWaitsForASilentPeerBeyondOneTimeout(t *testing.T) {
	runSets(t, func(c sets) {
		c.config.Peers = nil
		c.start("a", "b")
		c.startFromDisk("c")
		c.add("a", "cart", "milk")
		c.Partition([]string{"a"}, []string{"b", "c"})
		c.setPeers("a", "b", "c")
		c.Error(c.nodes["c"].Ready(c.within(6 * time.Second)))
		c.Heal()
		c.NoError(c.nodes["c"].Ready(c.within(time.Minute)))
		c.Equal([]string{"milk"}, c.elements("c", "cart"))
	})
}

func TestFounderGainsAPeerWithoutWaitingForTheListToSettle(t *testing.T) {
	runSets(t, func(c sets) {
		c.config.Peers = []string{"a"}
		c.start("a")
		c.add("a", "cart", "milk")
		c.config.Peers = nil
		c.start("b")
		c.setPeers("a", "b")
		c.NoError(c.nodes["b"].Ready(c.within(200 * time.Millisecond)))
		c.True(c.nodes["a"].Status().Ready)
	})
}

func TestFounderIsReadyAlthoughItsNewPeerIsDown(t *testing.T) {
	for _, isConfirmed := range []bool{false, true} {
		runSets(t, func(c sets) {
			c.config.Peers = []string{"a"}
			c.start("a")
			if isConfirmed {
				c.setPeers("a")
			}
			c.add("a", "cart", "milk")
			c.NoError(c.Join("b").Close())
			c.NoError(c.nodes["a"].SetPeers([]string{"a", "b"}))
			c.True(!isConfirmed || c.nodes["a"].Status().Ready)
			c.NoError(c.nodes["a"].Ready(c.within(100 * time.Millisecond)))
		})
	}
}

func TestCostOfAReplicaName(t *testing.T) {
	runCluster(t, sim.Config{}, crdt.NewGCounter, func(c *cluster[*crdt.GCounter]) {
		const name = "shop-web-7d4b9c8f6d-x2k9p"
		c.config.Peers = []string{name}
		c.start(name)
		c.NoError(c.nodes[name].Update(c.ctx, "n", increment))
		empty := len(must(crdt.NewGCounter("").MarshalBinary()))
		c.InDelta(len(name)+20, len(c.encodings(name)["n"])-empty, 1)
	})
}

var copiedValues = flag.Int("values", 0, "compare the first copy of this many values with that of 2,000")

func TestFirstCopyCostsTheSameForEachValue(t *testing.T) {
	// Long names make many batches out of few values. The sorted list of names is what must not be
	// rebuilt for each batch.
	bytesForEach := func(values int) (allocated float64) {
		runCluster(t, sim.Config{}, crdt.NewGCounter, func(c *cluster[*crdt.GCounter]) {
			c.config.Peers, c.config.HistoryBytes = []string{"a"}, 1<<10
			c.start("a")
			for i := range values {
				check(c.nodes["a"].Update(c.ctx, fmt.Sprintf("%0250d", i), increment))
			}
			c.Wait()
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			c.start("b")
			c.NoError(c.nodes["b"].Ready(c.ctx))
			runtime.ReadMemStats(&after)
			c.Equal(values, c.nodes["b"].Stats().Values)
			allocated = float64(after.TotalAlloc-before.TotalAlloc) / float64(values)
		})
		return allocated
	}
	few, many := bytesForEach(2000), bytesForEach(max(*copiedValues, 20_000))
	t.Logf("bytes allocated for each value: %.0f with few, %.0f with many", few, many)
	require.Less(t, many, 1.1*few)
}

func TestFounderIsReadyAlthoughItsPeerDiesDuringTheFirstComparison(t *testing.T) {
	runSets(t, func(c sets) {
		c.config.Peers = []string{"a"}
		c.start("a")
		c.add("a", "cart", "milk")
		c.start("b")
		c.sleep(time.Second)
		c.Equal([]string{"milk"}, c.elements("b", "cart"))
		c.Link("a", "b").Set(sim.Faults{Delay: sim.Constant(100 * time.Millisecond)})
		c.NoError(c.nodes["a"].SetPeers([]string{"a", "b"}))
		c.sleep(150 * time.Millisecond) // b has shown its cursors, which are those of a
		c.crash("b")
		c.NoError(c.nodes["a"].Ready(c.within(5 * time.Minute)))
	})
}

func TestFounderIsReadyWhenADeadPeerWithAnUpdateHasLeft(t *testing.T) {
	runSets(t, func(c sets) {
		c.config.Peers = []string{"a"}
		c.start("a")
		c.add("a", "cart", "milk")
		c.config.Peers = []string{"b"}
		c.start("b")
		c.add("b", "cart", "tea")
		c.Link("a", "b").Set(sim.Faults{Delay: sim.Constant(100 * time.Millisecond)})
		c.NoError(c.nodes["a"].SetPeers([]string{"a", "b"}))
		c.sleep(150 * time.Millisecond) // b has shown its cursors, but has not sent its update
		c.crash("b")
		c.sleep(time.Minute)
		c.NoError(c.nodes["a"].SetPeers([]string{"a"}))
		c.NoError(c.nodes["a"].Ready(c.within(5 * time.Minute)))
	})
}

func TestRestartedNodeWhoseSilentPeerHasLeft(t *testing.T) {
	for alone, wantReady := range map[time.Duration]bool{time.Second: false, time.Hour: true} {
		runSets(t, func(c sets) {
			c.config.Peers = []string{"a"}
			c.disks["a"] = raft.NewMemoryStorage()
			c.start("a")
			c.add("a", "cart", "milk")
			c.crash("a")
			c.start("a")
			c.sleep(alone)
			c.NoError(c.Join("b").Close())
			c.NoError(c.nodes["a"].SetPeers([]string{"a", "b"}))
			c.sleep(time.Minute)
			c.False(c.nodes["a"].Status().Ready)
			c.NoError(c.nodes["a"].SetPeers([]string{"a"}))
			c.sleep(time.Minute)
			c.Equal(wantReady, c.nodes["a"].Status().Ready, "alone for %v", alone)
		})
	}
}

func TestEmptyNodesAreNotReadyWhileTheDataIsCutOff(t *testing.T) {
	runSets(t, func(c sets) {
		c.Partition([]string{"a"}, []string{"b", "c"})
		c.start("a", "b", "c")
		c.add("a", "cart", "milk")
		c.ErrorContains(c.nodes["b"].Ready(c.within(time.Minute)), `"a"`)
		c.Heal()
		c.NoError(c.nodes["b"].Ready(c.within(30 * time.Second)))
		c.Equal([]string{"milk"}, c.elements("b", "cart"))
	})
}

func TestEmptyNodesAreReadyOnceADeadPeerIsRemoved(t *testing.T) {
	runSets(t, func(c sets) {
		c.start("b", "c")
		c.Error(c.nodes["b"].Ready(c.within(time.Minute)))
		c.NoError(c.nodes["b"].SetPeers([]string{"b", "c"}))
		c.NoError(c.nodes["b"].Ready(c.within(time.Second)))
	})
}

func TestEmptyNodeWithAStorageWaitsForAPeerWithoutAStore(t *testing.T) {
	runSets(t, func(c sets) {
		c.Join("a")
		c.disks["b"] = raft.NewMemoryStorage()
		c.start("b", "c")
		c.NoError(c.nodes["c"].Ready(c.within(10 * time.Second)))
		c.ErrorContains(c.nodes["b"].Ready(c.within(time.Minute)), `"a" runs no Store`)
	})
}

func TestPeerThatWasDownGetsTheTimeToStartItsStore(t *testing.T) {
	runSets(t, func(c sets) {
		c.start("b", "c")
		c.sleep(time.Minute)
		c.Join("a")
		c.Error(c.nodes["b"].Ready(c.within(4 * time.Second)))
		c.NoError(c.nodes["b"].Ready(c.within(10 * time.Second)))
	})
}

func TestTwoOfThreeNodesAreReadyWithTheirStorages(t *testing.T) {
	runSets(t, func(c sets) {
		for _, name := range c.config.Peers {
			c.disks[name] = raft.NewMemoryStorage()
		}
		c.start("a", "b", "c")
		c.add("a", "cart", "milk")
		c.NoError(c.nodes["a"].Wait(c.ctx, 2))
		for _, name := range c.config.Peers {
			c.crash(name)
		}
		c.start("b", "c")
		c.NoError(c.nodes["b"].Ready(c.within(20 * time.Second)))
	})
}
