package replicate_test

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"testing"
	"time"

	"github.com/parley-go/parley/crdt/replicate"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

// byDeltasAndByCopies runs a test with a long history, and with one that forgetDeltas overflows.
func byDeltasAndByCopies(t *testing.T, test func(c sets)) {
	for name, history := range map[string]int{"deltas": 0, "copies": 1024} {
		t.Run(name, func(t *testing.T) {
			runSets(t, func(c sets) {
				c.config.HistoryBytes = history
				test(c)
			})
		})
	}
}

func (c sets) forgetDeltas(node string) { c.add(node, "filler", kilobytes(1)...) }

func TestUpdateArrivesAfterOneNetworkDelay(t *testing.T) {
	runSets(t, func(c sets) {
		c.start("a", "b")
		c.sleep(1500 * time.Millisecond)
		before := c.Elapsed()
		c.add("a", "cart", "milk")
		c.Equal(before, c.Elapsed(), "Update does not wait")
		c.sleep(2 * time.Millisecond)
		c.Equal([]string{"milk"}, c.elements("b", "cart"))
	})
}

func TestValueLargerThanAMessageReachesANewNode(t *testing.T) {
	byDeltasAndByCopies(t, func(c sets) {
		c.start("a", "b")
		c.sleep(1500 * time.Millisecond)
		c.add("a", "large", kilobytes(500)...)
		c.sleep(100 * time.Millisecond)
		c.Len(c.elements("b", "large"), 500)
		c.start("c")
		c.NoError(c.nodes["c"].Ready(c.within(time.Second)))
		c.requireEqualBytes("a", "b", "c")
	})
}

func TestBurstOfDeltasStaysWithinLimits(t *testing.T) {
	runSets(t, func(c sets) {
		c.config.HistoryBytes = 64 << 10
		c.disks["a"] = &slowDisk{MemoryStorage: raft.NewMemoryStorage(), delay: time.Millisecond}
		c.start("a", "b")
		c.sleep(1500 * time.Millisecond)
		for i, element := range kilobytes(1000) {
			go c.add("a", fmt.Sprint(i%10), element)
		}
		c.sleep(100 * time.Millisecond)
		c.EqualValues(1000, c.nodes["b"].Stats().Received, "no message was too large")
		c.requireEqualBytes("a", "b")
		for _, node := range c.nodes {
			c.LessOrEqual(node.Stats().HistoryBytes, 64<<10)
		}
	})
}

func TestDeltasOfAnUnreadValueDoNotPileUp(t *testing.T) {
	runSets(t, func(c sets) {
		c.start("a", "b")
		c.sleep(time.Second)
		for range 500 {
			c.add("a", "cart", "milk")
		}
		c.sleep(time.Second)
		c.Less(c.nodes["b"].Stats().ValueBytes, 1200)
	})
}

func TestTwoNodesWithDataMeet(t *testing.T) {
	byDeltasAndByCopies(t, func(c sets) {
		c.config.Peers = nil
		c.start("a", "b")
		for i := range 600 {
			c.add("a", fmt.Sprint(2*i), "a")
			c.add("b", fmt.Sprint(3*i), "b")
		}
		for _, node := range c.nodes {
			c.NoError(node.SetPeers([]string{"a", "b"}))
		}
		c.sleep(time.Second)
		c.requireEqualBytes("a", "b")
		c.Equal(1000, c.nodes["a"].Stats().Values)
		c.Equal([]string{"a", "b"}, c.elements("a", "6"))
	})
}

func TestRemovalTravelsThroughAThirdNode(t *testing.T) {
	byDeltasAndByCopies(t, func(c sets) {
		c.start("a", "b", "c")
		c.add("a", "cart", "milk", "tea")
		c.sleep(time.Second)
		c.Partition([]string{"a"}, []string{"c"})
		c.remove("a", "cart", "milk")
		c.forgetDeltas("a")
		c.NoError(c.nodes["a"].Wait(c.within(time.Second), 1))
		c.crash("a")
		c.sleep(3 * time.Second)
		c.Equal([]string{"tea"}, c.elements("c", "cart"))
		c.Equal(c.config.HistoryBytes != 0, c.nodes["c"].Stats().Copied > 0)
	})
}

// startSlowCopy has c in the middle of copying a value from a. It does not ask b, which has it too.
func (c sets) startSlowCopy() {
	c.config.HistoryBytes = 1024
	c.start("a", "b")
	c.add("a", "large", append(kilobytes(500), "old")...)
	c.add("a", "small", "x")
	c.sleep(time.Second)
	c.Link("a", "c").Set(sim.Faults{Bandwidth: 250_000})
	c.config.Peers = []string{"a"}
	c.start("c")
	c.sleep(time.Second)
	c.requireMissing("c", "large")
}

func TestOldStateArrivesAfterANewDelta(t *testing.T) {
	runSets(t, func(c sets) {
		c.startSlowCopy()
		c.remove("b", "large", "old")
		c.add("b", "large", "new")
		c.sleep(10 * time.Millisecond)
		c.Equal([]string{"new"}, c.elements("c", "large"))
		c.NoError(c.nodes["c"].Ready(c.within(2 * time.Second)))
		c.Equal([]string{"new"}, c.elements("c", "large")[500:])
	})
}

func TestCopyBreaksOffAndAnotherPeerContinues(t *testing.T) {
	runSets(t, func(c sets) {
		c.startSlowCopy()
		c.crash("a")
		c.ErrorContains(c.nodes["c"].Ready(c.within(5*time.Second)), `calling "a"`)
		c.NoError(c.nodes["c"].SetPeers([]string{"a", "b"}))
		c.NoError(c.nodes["c"].Ready(c.within(time.Second)))
		c.requireEqualBytes("b", "c")
	})
}

func TestPeerThatRestartsEmptyDuringARepairIsNotTrusted(t *testing.T) {
	runSets(t, func(c sets) {
		c.start("a", "b")
		c.add("a", "cart", "milk")
		c.sleep(time.Second)
		c.Link("a", "c").Set(sim.Faults{Delay: sim.Constant(100 * time.Millisecond)})
		c.config.Peers = []string{"a"}
		c.start("c")
		c.sleep(50 * time.Millisecond) // the cursors are on their way
		c.crash("a")
		c.start("a")
		c.sleep(500 * time.Millisecond)
		c.ErrorContains(c.nodes["c"].Status().Peers[0].Err, "restarted")
		c.NoError(c.nodes["c"].SetPeers([]string{"b"}))
		c.sleep(time.Second)
		c.requireEqualBytes("b", "c")
	})
}

func TestTrafficIsIdleSoonAfterARestart(t *testing.T) {
	byDeltasAndByCopies(t, func(c sets) {
		c.start("a", "b", "c")
		for i := range 300 {
			c.add("a", fmt.Sprint(i), "x")
		}
		c.sleep(time.Second)
		c.crash("a")
		c.start("a")
		c.add("a", "0", "y")
		c.sleep(3 * time.Second)
		before := c.nodes["a"].Stats()
		c.sleep(120 * time.Second)
		after := c.nodes["a"].Stats()
		c.Less(after.SentBytes-before.SentBytes, uint64(120*30))
		c.InDelta(2, after.Comparisons-before.Comparisons, 1)
	})
}

func TestEmptiedNodeCatchesUp(t *testing.T) {
	byDeltasAndByCopies(t, func(c sets) {
		c.start("a", "b", "c")
		for i := range 300 {
			c.add("a", fmt.Sprint(i), "on")
		}
		c.NoError(c.nodes["a"].Wait(c.within(time.Second), 2))
		c.crash("a")
		c.crash("b")
		for _, to := range []string{"a", "b"} { // the empty nodes hear from each other first
			c.Link("c", to).Set(sim.Faults{Delay: sim.Constant(300 * time.Millisecond)})
		}
		c.start("b", "a")
		c.NoError(c.nodes["a"].Ready(c.within(10 * time.Second)))
		c.Len(slices.Collect(c.nodes["a"].Names()), 300)
	})
}

func TestDeletedValueStaysDeletedAfterAWeekApart(t *testing.T) {
	byDeltasAndByCopies(t, func(c sets) {
		c.disks["a"], c.disks["b"] = raft.NewMemoryStorage(), raft.NewMemoryStorage()
		c.start("a", "b")
		c.add("a", "cart", "milk")
		c.NoError(c.nodes["a"].Wait(c.within(time.Second), 1))
		c.crash("b")
		c.NoError(c.nodes["a"].Delete(c.ctx, "cart"))
		c.forgetDeltas("a")
		c.forgetDeltas("a")
		c.sleep(3 * time.Minute)
		c.crash("a")
		c.sleep(7 * 24 * time.Hour)
		c.start("b")
		c.add("b", "cart", "tea")
		c.start("a")
		c.sleep(3 * time.Minute)
		c.requireMissing("a", "cart")
		c.requireMissing("b", "cart")
	})
}

func TestDeleteFreesTheValueAndTheNameWorksAgain(t *testing.T) {
	runSets(t, func(c sets) {
		c.start("a", "b")
		c.add("a", "cart", kilobytes(10)...)
		c.sleep(time.Second)
		c.NoError(c.nodes["b"].Delete(c.ctx, "cart"))
		c.sleep(time.Second)
		stats := c.nodes["a"].Stats()
		c.Equal([]int{0, 1, 0}, []int{stats.Values, stats.Deleted, stats.ValueBytes})
		c.add("a", "cart", "tea")
		c.sleep(time.Second)
		c.Equal([]string{"tea"}, c.elements("b", "cart"))
		c.requireEqualBytes("a", "b")
	})
}

func TestSlowWatcherLearnsOfADeletion(t *testing.T) {
	runSets(t, func(c sets) {
		c.start("a", "b")
		c.add("b", "cart", "milk")
		next, stop := iter.Pull(c.nodes["b"].Changes(c.within(time.Minute)))
		defer stop()
		name, _ := next()
		c.Equal("cart", name)
		for i := range 100 {
			c.add("a", "cart", fmt.Sprint(i))
		}
		c.NoError(c.nodes["a"].Delete(c.ctx, "cart"))
		c.sleep(time.Second)
		name, _ = next()
		c.Equal("cart", name)
		c.requireMissing("b", "cart")
		_, more := next()
		c.False(more)
	})
}

func TestPutPutDeleteAgainstOnePut(t *testing.T) {
	byDeltasAndByCopies(t, func(c sets) {
		c.Partition([]string{"a"}, []string{"b"})
		c.start("a", "b")
		for _, name := range []string{"removed", "deleted"} {
			c.add("a", name, "x")
			c.add("a", name, "x")
			c.add("b", name, "x")
		}
		c.remove("a", "removed", "x")
		c.NoError(c.nodes["a"].Delete(c.ctx, "deleted"))
		c.forgetDeltas("a")
		c.Heal()
		c.sleep(5 * time.Second)
		c.requireEqualBytes("a", "b")
		c.Equal([]string{"x"}, c.elements("a", "removed"))
		c.requireMissing("b", "deleted")
	})
}

func TestNodeOfAnotherClusterIsRefused(t *testing.T) {
	runSets(t, func(c sets) {
		c.config.Cluster = "staging"
		c.start("a")
		c.config.Cluster = "production"
		c.start("b")
		c.add("a", "cart", "milk")
		c.ErrorContains(c.nodes["b"].Ready(c.within(5*time.Second)), `cluster "staging", the caller in "production"`)
		c.requireMissing("b", "cart")
		c.EqualValues(1, c.nodes["b"].Stats().DroppedMessages)
	})
}

func TestLateDeletionSparesTheNextValue(t *testing.T) {
	runSets(t, func(c sets) {
		c.start("a", "b")
		c.add("a", "cart", "milk")
		c.sleep(time.Second)
		c.Partition([]string{"a"}, []string{"b"})
		c.NoError(c.nodes["a"].Delete(c.ctx, "cart"))
		c.add("a", "cart", "tea")
		c.NoError(c.nodes["b"].Delete(c.ctx, "cart"))
		c.Heal()
		c.sleep(5 * time.Second)
		c.Equal([]string{"tea"}, c.elements("b", "cart"))
		c.requireEqualBytes("a", "b")
	})
}

func TestWaitCountsOnlyPeersThatHaveTheUpdates(t *testing.T) {
	runSets(t, func(c sets) {
		c.start("a", "b", "c")
		c.Partition([]string{"a", "b"}, []string{"c"})
		c.add("a", "cart", "milk")
		a := c.nodes["a"]
		c.NoError(a.Wait(c.within(time.Second), 1))
		err := a.Wait(c.within(time.Minute), 2)
		c.ErrorIs(err, context.DeadlineExceeded)
		c.ErrorContains(err, "1 of 2 peers")
		c.ErrorIs(a.Wait(c.ctx, 3), replicate.ErrInvalid)
		c.Heal()
		c.NoError(a.Wait(c.within(time.Minute), 2))
		c.requireEqualBytes("a", "c")
	})
}

func TestOnlyANodeThatIsConfiguredAloneIsReadyWithoutPeers(t *testing.T) {
	runSets(t, func(c sets) {
		c.config.Peers = []string{"a"}
		c.start("a")
		c.NoError(c.nodes["a"].Ready(c.within(time.Second)))
		c.config.Peers = nil
		c.start("b")
		c.NoError(c.nodes["b"].SetPeers([]string{"b"}))
		c.ErrorContains(c.nodes["b"].Ready(c.within(time.Second)), "0 peers")
	})
}
