package quorum_test

import (
	"maps"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/transport/sim"
)

// restore starts some nodes from backups, and waits until they are ready and quiet.
func (c *world) restore(backups map[string]*quorum.Memory, names ...string) {
	c.T().Helper()
	c.config.Restored = true
	c.startWith(backups, names...)
	c.config.Restored = false
	c.ready(names...)
	c.wait(time.Second)
}

// missWrite restarts a node. While it is down, the node via writes a key.
func (c *world) missWrite(name, via, key string) {
	c.T().Helper()
	c.stop(name, false)
	c.put(via, key, "v")
	c.restart(name)
	c.wait(time.Second) // until the peers have asked for its report
}

// The backup of b remembers a downtime of a that the present disk of a has never heard of.
func TestABackupWithAForgottenDowntimeBringsNoValueBack(t *testing.T) {
	for _, backupAge := range []time.Duration{0, 25 * time.Second} { // below and above the lifetime
		simulate(t, quorum.Config{TombstoneLifetime: 12 * time.Second}, func(t *testing.T, c *world) {
			c.missWrite("a", "c", "k")
			backups := c.backUpAll()
			for range 4 {
				c.missWrite("a", "c", "other")
			}
			c.delete("c", "k")
			c.wait(backupAge)
			c.startWith(nil, "a")
			c.ready("a")
			c.missWrite("a", "c", "other")
			c.restore(backups, "b")
			require.Empty(t, c.get("c", "k", quorum.Read{R: 3}))

			c.wait(25 * time.Second)
			require.Zero(t, c.nodes["a"].Stats().Tombstones)
			c.restore(backups, "c")
			require.Empty(t, c.get("c", "k", quorum.Read{R: 3}), "b was restored after %v", backupAge)
		})
	}
}

func TestARealDiskKeepsItsValuesAfterItsPeersHaveRestartedWithOldOnes(t *testing.T) {
	for _, restored := range []bool{false, true} {
		simulate(t, shortLifetime, func(t *testing.T, c *world) {
			c.wait(10 * time.Second)
			backups := c.backUpAll()
			c.put("a", "k", "v")
			disks := c.startWith(backups, abc...)
			c.put("a", "other", "v")
			c.wait(time.Second)
			c.missWrite("b", "a", "other")
			c.missWrite("c", "a", "other")
			c.wait(10 * time.Second)
			c.config.Restored = restored
			c.startWith(disks, "a")
			c.wait(3 * time.Second)
			require.Equal(t, "v", c.get("c", "k"))
		})
	}
}

func TestARestoredNodeDoesNotHealToAnOldValue(t *testing.T) {
	simulate(t, quorum.Config{}, func(t *testing.T, c *world) {
		c.put("a", "k", "old")
		c.wait(time.Second)
		backup := c.backup("a")
		c.failing.Store("c", "Put")
		c.put("a", "k", "new")
		c.stop("a", true)
		c.storages["a"] = backup
		c.damage("k", "a")
		c.indexed, c.config.Restored = []string{"a"}, true
		c.restart("a")
		c.failing.Store("a", "Put") // so that a compares its keys with b, but heals only from c
		c.wait(time.Second)
		c.isolate("b")
		c.wait(time.Second)
		c.failing.Delete("a")
		c.wait(10 * time.Second)
		_, err := c.stores["a"].Get(t.Context(), "k")
		require.ErrorIs(t, err, quorum.ErrQuorum)

		c.Heal()
		c.ready("a")
		require.Equal(t, "new", c.stored("a", "k"))
	})
}

func TestAllNodesAreRestoredAlthoughBackupsAreDamaged(t *testing.T) {
	for _, indexed := range [][]string{nil, abc} {
		simulate(t, quorum.Config{}, func(t *testing.T, c *world) {
			c.put("a", "k", "old")
			c.put("a", "lost", "old")
			c.wait(time.Second)
			backup := c.backup("a")
			c.put("a", "k", "new")
			c.put("a", "lost", "new")
			c.wait(time.Second)
			c.storages["a"], c.indexed = backup, indexed
			c.damage("k", "a")
			c.damage("lost", abc...)
			c.restore(maps.Clone(c.storages), abc...)
			require.Equal(t, "new", c.get("a", "k", quorum.Read{R: 3}))
		})
	}
}

func TestRepairOfARestoredNodeWaitsForTheHealer(t *testing.T) {
	simulate(t, quorum.Config{}, func(t *testing.T, c *world) {
		c.putKeys("a", "old")
		c.wait(time.Second)
		backup := c.backup("a")
		c.putKeys("a", "new")
		c.stop("a", true)
		c.storages["a"] = backup
		for i := range 10 {
			c.damage(key(i+1), "a")
		}
		c.Link("a", "b").Set(sim.Faults{Delay: sim.Constant(10 * time.Millisecond)}) // the healer waits for b
		c.indexed, c.config.Restored = []string{"a"}, true
		c.restart("a")
		require.NoError(t, c.nodes["a"].Repair(c.within(time.Minute)))
		require.Equal(t, "new", c.stored("a", key(1)))
	})
}

// The rounds with c have waited for the healer for a long time when b returns.
func TestRepairOfARestoredNodeSucceedsWhenAnOwnerHasReturned(t *testing.T) {
	simulate(t, quorum.Config{}, func(t *testing.T, c *world) {
		c.putKeys("a", "old")
		c.wait(time.Second)
		backup := c.backup("a")
		c.putKeys("a", "new")
		c.wait(time.Second)
		c.stop("a", true)
		c.stop("b", false)
		c.storages["a"] = backup
		c.damage(key(1), "a")
		c.Link("a", "b").Set(sim.Faults{Delay: sim.Constant(10 * time.Millisecond)})
		c.indexed, c.config.Restored = []string{"a"}, true
		c.restart("a")
		c.wait(11 * time.Second)
		c.config.Restored = false
		c.restart("b")
		c.wait(10 * time.Millisecond)
		require.NoError(t, c.nodes["a"].Repair(c.within(time.Minute)))
		require.Equal(t, "new", c.stored("a", key(1)))
	})
}
