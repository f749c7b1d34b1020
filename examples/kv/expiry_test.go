package main

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/parley-go/parley/transport/sim"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestLockFromARestartedNodeLivesForItsTTL(t *testing.T) {
	for _, first := range []string{"SET other v", "SET other v EX 1000"} {
		for _, next := range []string{"SET other v", "PEXPIRE lock 100 GT"} {
			simulateCluster(t, 1, func(t *testing.T, c *simulatedCluster) {
				leader, followers := c.roles()
				require.Equal(t, "+OK", c.send(leader, "%s", first))
				time.Sleep(8 * time.Second)
				c.restart(followers[0])
				c.waitReady()
				require.Equal(t, "+OK", c.send(followers[0], "SET lock first NX PX 800"))
				c.send(leader, "%s", next)
				time.Sleep(750 * time.Millisecond)
				require.Equal(t, "$-1", c.send(leader, "SET lock second NX"))
				time.Sleep(100 * time.Millisecond)
				require.Equal(t, "+OK", c.send(leader, "SET lock second NX"))
			})
		}
	}
}

func TestExpiredKeyStaysExpiredAfterARestart(t *testing.T) {
	for command, want := range map[string]string{"KEYS k": "*0", "DBSIZE": ":0", "SCAN 0": "*2 $1 0 *0", "GET k": "$-1"} {
		simulateCluster(t, 1, func(t *testing.T, c *simulatedCluster) {
			require.Equal(t, "+OK", c.send("a", "SET k v EX 7"))
			time.Sleep(7020 * time.Millisecond)
			require.Equal(t, want, c.send("a", "%s", command))
			c.restart(simulatedNodes...)
			require.Equal(t, "$-1", c.send("c", "GET k"), "after %s", command)
		})
	}
}

func TestOutageDelaysOnlyTheExpiryOfOlderKeys(t *testing.T) {
	for _, down := range [][]string{{"b", "c"}, {"a", "b", "c"}} {
		simulateCluster(t, 1, func(t *testing.T, c *simulatedCluster) {
			require.Equal(t, "+OK", c.send("a", "SET old v EX 9"))
			c.kill(down...)
			time.Sleep(time.Minute)
			c.start(down...)
			c.waitReady()
			require.Equal(t, "+OK", c.send("b", "SET new v PXAT %d", time.Now().Add(time.Second).UnixMilli()))
			require.Equal(t, ":2", c.send("a", "EXISTS old new"))
			time.Sleep(1100 * time.Millisecond)
			require.Equal(t, "*1 $3 old", c.send("a", "KEYS *"))
		})
	}
}

func TestNodeThatIsBehindReportsTheTTL(t *testing.T) {
	for _, command := range []string{"TTL k", "MULTI; TTL k; EXEC"} {
		simulateCluster(t, 1, func(t *testing.T, c *simulatedCluster) {
			leader, followers := c.roles()
			require.Equal(t, "+OK", c.send(followers[0], "SET k v EX 65"))
			c.Partition(followers[:1], []string{leader, followers[1]})
			time.Sleep(10 * time.Second)
			c.Heal()
			require.Regexp(t, `:5[3-6]$`, c.send(followers[0], "%s", command))
			c.kill(followers[0])
			time.Sleep(10 * time.Second)
			c.start(followers[0])
			require.Regexp(t, `:4[2-6]$`, c.send(followers[0], "%s", command))
		})
	}
}

// Each write changes the key, which makes a deletion from another node fail.
func TestBusyKeyExpiresOnTime(t *testing.T) {
	simulateCluster(t, 1, func(t *testing.T, c *simulatedCluster) {
		require.Equal(t, "+OK", c.send("a", "SET k v PX 300"))
		began := time.Now()
		var clients sync.WaitGroup
		for _, name := range simulatedNodes {
			clients.Go(func() {
				for reply := "+OK"; reply == "+OK" && time.Since(began) < time.Second; {
					reply = c.send(name, "SET k v XX KEEPTTL")
				}
			})
		}
		clients.Wait()
		require.InDelta(t, 0.3, time.Since(began).Seconds(), 0.05)
	})
}

// writeWhilePresent starts clients that write the key k until it has expired. If the pause is
// the delay of a link, their writes leave no gap for a deletion.
func (c *simulatedCluster) writeWhilePresent(clients *sync.WaitGroup, name string, pause time.Duration) {
	for range 4 {
		clients.Go(func() {
			for reply := "+OK"; reply == "+OK"; {
				reply = c.send(name, "SET k v XX KEEPTTL")
			}
		})
		time.Sleep(pause)
	}
}

func TestBusyKeyDoesNotShowItsMarginOnSlowLinks(t *testing.T) {
	simulateCluster(t, 1, func(t *testing.T, c *simulatedCluster) {
		leader, _ := c.roles()
		c.setLinks(sim.Faults{Delay: sim.Constant(40 * time.Millisecond)})
		require.Equal(t, "+OK", c.send(leader, "SET k v PX 1000"))
		due := time.Now().Add(time.Second)
		var clients sync.WaitGroup
		defer clients.Wait()
		for _, name := range simulatedNodes {
			c.writeWhilePresent(&clients, name, 40*time.Millisecond)
		}
		time.Sleep(time.Until(due) + 10*time.Millisecond)
		require.Equal(t, "$-1", c.send(leader, "GET k"))
	})
}

func TestCommandsDoNotWaitForTheTimerOfARestartedNode(t *testing.T) {
	simulateCluster(t, 1, func(t *testing.T, c *simulatedCluster) {
		leader, followers := c.roles()
		c.setLinks(sim.Faults{Delay: sim.Constant(10 * time.Millisecond)})
		require.Equal(t, "+OK", c.send(leader, "SET k v EX 6"))
		due := time.Now().Add(6 * time.Second)
		time.Sleep(2 * time.Second)
		c.restart(followers[0])
		require.Equal(t, "+OK", c.send(followers[0], "SET other v")) // opens its sessions
		time.Sleep(time.Until(due) - 200*time.Millisecond)
		var clients sync.WaitGroup
		c.writeWhilePresent(&clients, followers[0], 10*time.Millisecond)
		time.Sleep(time.Until(due) + 20*time.Millisecond)
		for _, command := range []string{"GET k", "SET k w XX KEEPTTL", "DBSIZE"} {
			clients.Go(func() {
				assert.NotRegexp(t, "^-", c.send(followers[1], "%s", command))
				assert.Less(t, time.Since(due), 500*time.Millisecond, command)
			})
		}
		time.Sleep(time.Until(due) + 1100*time.Millisecond)
		assert.Equal(t, ":0", c.send(leader, "DEL k"))
		clients.Wait()
	})
}

// idleEntries returns the number of entries that a node gets in ten seconds, once it has settled.
func (c *simulatedCluster) idleEntries(name string) uint64 {
	time.Sleep(5 * time.Second)
	before := c.store(name).node.Status().Last
	time.Sleep(10 * time.Second)
	return c.store(name).node.Status().Last - before
}

func TestIdleClusterWritesOnlyWhileAKeyHasATTL(t *testing.T) {
	simulateCluster(t, 1, func(t *testing.T, c *simulatedCluster) {
		require.Zero(t, c.idleEntries("a"))
		for _, command := range []string{"DEL k", "PERSIST k", "SET k v", "FLUSHDB", "PEXPIRE k 100"} {
			require.Equal(t, "+OK", c.send("a", "SET k v EX 1000000"))
			require.InDelta(t, 40, c.idleEntries("a"), 25, "each node adds at most two entries a second")
			c.send("b", "%s", command)
			require.Zero(t, c.idleEntries("a"), "after %s", command)
		}
		c.setExpiringKeys(5000)
		require.Zero(t, c.idleEntries("a"), "after many keys have expired")

		c.kill("c")
		defer c.start("c")
		c.restart("b")
		require.Zero(t, c.idleEntries("a"), "while a node is down")
	})
}

// setExpiringKeys sets keys with a TTL of 100 ms in one transaction for each thousand.
func (c *simulatedCluster) setExpiringKeys(count int) {
	for first := 0; first < count; first += 1000 {
		var commands []byte
		for i := range 1000 {
			commands = fmt.Appendf(commands, "SET %d v PX 100;", first+i)
		}
		require.Contains(c.T(), c.send("a", "MULTI; %s EXEC", commands), "*1000 +OK")
	}
}

func TestScanReturnsEachLiveKeyAndNoDueOne(t *testing.T) {
	simulateCluster(t, 1, func(t *testing.T, c *simulatedCluster) {
		require.Equal(t, "+OK", c.send("a", "MSET x 1 y 1 z 1"))
		c.setExpiringKeys(1000)
		time.Sleep(120 * time.Millisecond)
		var all []string
		for cursor, done := uint64(0), false; !done; done = cursor == 0 {
			keys, next, err := c.store("b").Keys(t.Context(), "", cursor, 100)
			require.NoError(t, err)
			all, cursor = append(all, keys...), next
		}
		require.ElementsMatch(t, []string{"x", "y", "z"}, all)
	})
}

func TestReplicasAgreeWhileKeysExpire(t *testing.T) {
	simulateCluster(t, 1, func(t *testing.T, c *simulatedCluster) {
		leader, followers := c.roles()
		require.Equal(t, "+OK", c.send("a", "SET k v EX 1000"))
		c.setExpiringKeys(1000)
		c.restart(followers[0]) // so that its timers differ
		time.Sleep(120 * time.Millisecond)
		require.Equal(t, ":1", c.send(leader, "DBSIZE"))
		c.setExpiringKeys(1000)
		for range 10 {
			comparison, err := c.store(leader).node.Compare(t.Context())
			require.NoError(t, err)
			require.True(t, comparison.Agree, "%+v", comparison)
			time.Sleep(200 * time.Millisecond)
		}
	})
}

// The leader applies a transaction, so the reply can reach a node that has no time of the log yet.
func TestTransactionReportsTheTTLWhileItsNodeInstallsASnapshot(t *testing.T) {
	simulateCluster(t, 1, func(t *testing.T, c *simulatedCluster) {
		leader, followers := c.roles()
		c.kill(followers[0])
		require.Equal(t, "+OK", c.send(leader, "SET k v EX 75"))
		for i := range 200 {
			require.Equal(t, ":30001", c.send(leader, "SETRANGE %d 30000 v", i))
		}
		time.Sleep(20 * time.Second)
		c.start(followers[0])
		require.Regexp(t, `:5[0-6]$`, c.send(followers[0], "MULTI; TTL k; EXEC"))
	})
}
