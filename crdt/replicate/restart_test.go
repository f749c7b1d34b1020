package replicate_test

import (
	"testing"
	"time"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/crdt/replicate"
	"github.com/parley-go/parley/raft"
)

func TestOldDiskWithoutRestoredLosesNoUpdate(t *testing.T) {
	runSets(t, func(c sets) {
		disk := raft.NewMemoryStorage()
		c.disks["a"] = disk
		c.start("a", "b")
		c.disks["a"] = disk.Clone()
		c.add("a", "cart", "milk")
		c.sleep(time.Second)
		c.crash("a")
		c.Partition([]string{"a"}, []string{"b"})
		c.start("a")
		c.add("a", "cart", "tea")
		c.Heal()
		c.sleep(2 * time.Minute)
		c.Equal([]string{"milk", "tea"}, c.elements("b", "cart"))
		c.requireEqualBytes("a", "b")
	})
}

func TestNodeKeepsItsNameIfAllPeersHaveAnswered(t *testing.T) {
	runSets(t, func(c sets) {
		c.disks["a"] = raft.NewMemoryStorage()
		c.start("a", "b", "c")
		c.add("a", "cart", "milk")
		name := c.nodes["a"].Status().Replica
		c.crash("a")
		c.start("a")
		c.sleep(time.Second)
		c.add("a", "cart", "tea")
		c.Equal(name, c.nodes["a"].Status().Replica)
	})
}

func TestWaitIncludesUpdatesUnderEarlierNames(t *testing.T) {
	runSets(t, func(c sets) {
		c.disks["a"] = raft.NewMemoryStorage()
		c.start("a", "b")
		c.sleep(time.Second)
		c.Partition([]string{"a"}, []string{"b"})
		c.add("a", "cart", "milk")
		for _, c.config.Restored = range []bool{true, false} {
			c.crash("a")
			c.start("a")
		}
		c.Heal()
		c.NoError(c.nodes["a"].Wait(c.within(time.Minute), 1))
		c.Equal([]string{"milk"}, c.elements("b", "cart"))
	})
}

func TestWaitDoesNotTrustTheCursorsOfANodeThatRefusedData(t *testing.T) {
	runSets(t, func(c sets) {
		c.config.HistoryBytes = 1024
		c.start("a", "c")
		config := c.config
		config.Transport = c.Join("b")
		defer must(replicate.Start(crdt.NewGCounter, config)).Close()
		c.sleep(time.Second)
		c.Partition([]string{"a"}, []string{"c"})
		c.add("a", "cart", kilobytes(1)...)
		c.sleep(3 * time.Second)
		c.Heal()
		c.NoError(c.nodes["a"].Wait(c.within(time.Minute), 1))
		c.Len(c.elements("c", "cart"), 1)
	})
}
