package quorum_test

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/transport/sim"
)

// diskReads returns how many records a, b and c read together while f runs.
func (c *world) diskReads(f func()) (reads int64) {
	for _, name := range abc {
		reads -= c.faultsOf(name).reads.Load()
	}
	f()
	c.wait(10 * time.Millisecond)
	for _, name := range abc {
		reads += c.faultsOf(name).reads.Load()
	}
	return reads
}

func TestAWriteReadsNoRecord(t *testing.T) {
	for _, n := range []int{1, 3} {
		simulate(t, quorum.Config{N: n, RepairInterval: time.Hour}, func(t *testing.T, c *world) {
			for _, value := range []string{"first", "second"} {
				require.Zero(t, c.diskReads(func() { c.putKeys("a", value) }))
				c.requireKeys("b", value)
				c.wait(time.Second)
			}
		})
	}
}

func TestAReadAsksOnePeerAndReadsOneRecord(t *testing.T) {
	simulate(t, quorum.Config{RepairInterval: time.Hour}, func(t *testing.T, c *world) {
		c.putKeys("a", "v")
		c.wait(10 * time.Millisecond)
		for _, name := range abc {
			c.get(name, "absent") // the first read asks all owners
			c.wait(10 * time.Millisecond)
			began := c.Elapsed()
			require.EqualValues(t, 31, c.diskReads(func() {
				c.requireKeys(name, "v")
				require.Empty(t, c.get(name, "absent"))
				require.Less(t, c.Elapsed()-began, 32*2*time.Millisecond, "each read takes one round trip")
			}))
		}
	})
}

func TestAFailingOwnerDelaysOnlyOneReadBriefly(t *testing.T) {
	for _, fail := range []func(c *world, name string){
		func(c *world, name string) { c.stop(name, false) },
		func(c *world, name string) { c.Hold("a", name) },
	} {
		for _, name := range []string{"b", "c"} {
			simulate(t, quorum.Config{}, func(t *testing.T, c *world) {
				c.putKeys("a", "v")
				fail(c, name)
				began := c.Elapsed()
				c.requireKeys("a", "v")
				require.Less(t, c.Elapsed()-began, 30*2*time.Millisecond+15*time.Millisecond)
			})
		}
	}
}

func TestAHangingOwnerDoesNotUseUpAShortDeadline(t *testing.T) {
	for _, name := range []string{"b", "c"} {
		simulate(t, quorum.Config{}, func(t *testing.T, c *world) {
			c.putKeys("a", "v")
			c.Hold("a", name)
			for range 3 {
				_, err := c.stores["a"].Get(c.within(6*time.Millisecond), key(0)) // three round trips
				require.NoError(t, err)
			}
		})
	}
}

func TestReadsGoAroundAStalledDiskOfTheirOwnNode(t *testing.T) {
	simulate(t, quorum.Config{}, func(t *testing.T, c *world) {
		c.putKeys("a", "v")
		c.faultsOf("a").readDelay.Store(int64(time.Second))
		began := c.Elapsed()
		c.requireKeys("a", "v")
		require.Less(t, c.Elapsed()-began, 30*2*time.Millisecond+15*time.Millisecond)
		c.wait(2 * time.Second)
	})
}

func TestReadsFindTheNearestPeer(t *testing.T) {
	simulate(t, quorum.Config{}, func(t *testing.T, c *world) {
		c.putKeys("a", "v")
		for _, link := range []struct{ near, far string }{{"b", "c"}, {"c", "b"}} {
			c.Link("a", link.near).Set(sim.Faults{Delay: sim.Constant(time.Millisecond)})
			c.Link("a", link.far).Set(sim.Faults{Delay: sim.Constant(2 * time.Millisecond)})
			c.wait(2 * time.Second)
			began := c.Elapsed()
			c.requireKeys("a", "v")
			require.Less(t, c.Elapsed()-began, 31*2*time.Millisecond)
		}
	})
}

// A second call for the record would miss the timeout.
func TestReadsOverASlowLinkAskForTheRecordAtOnce(t *testing.T) {
	simulate(t, quorum.Config{Timeout: 100 * time.Millisecond, RepairInterval: time.Hour}, func(t *testing.T, c *world) {
		c.failing.Store("a", "Put")
		c.putKeys("b", "v")
		c.wait(time.Second)
		c.failing.Clear()
		c.stop("c", false)
		c.Link("a", "b").Set(sim.Faults{Delay: sim.Constant(70 * time.Millisecond)})
		for range 5 {
			c.get("a", "absent")
		}
		c.requireKeys("a", "v")
	})
}

func TestAReadOfTwoOwnersThatDifferWritesBack(t *testing.T) {
	for _, holder := range abc {
		simulate(t, quorum.Config{RepairInterval: time.Hour}, func(t *testing.T, c *world) {
			c.put("a", "k", "old")
			c.wait(10 * time.Millisecond)
			for _, name := range abc {
				if name != holder {
					c.failing.Store(name, "Put")
				}
			}
			_, err := c.stores["a"].Put(t.Context(), "k", []byte("new"), quorum.Version{})
			require.ErrorIs(t, err, quorum.ErrUncertain)
			c.failing.Clear()
			first := c.get("a", "k")
			c.stop(holder, false)
			for _, name := range abc {
				if name != holder && first == "new" {
					require.Equal(t, "new", c.get(name, "k"))
				}
			}
			require.True(t, first == "new" || holder != "a", "a has not asked itself")
		})
	}
}

func TestTheDigestOfALostRecordIsNotThatOfAnAbsentOne(t *testing.T) {
	simulate(t, quorum.Config{}, func(t *testing.T, c *world) {
		c.stop("c", false)
		c.put("a", "k", "v")
		c.damage("k", "a", "b")
		c.restart("c")
		for range 3 {
			c.wait(5 * time.Second)
			for range 2 { // the first read after a pause asks all owners
				_, err := c.stores["c"].Get(t.Context(), "k")
				require.ErrorIs(t, err, quorum.ErrCorrupt)
			}
		}
	})
}

// keepWriting writes through a for some time, one key after the other without a pause.
func (c *world) keepWriting(d time.Duration) {
	for i, began := 0, c.Elapsed(); c.Elapsed()-began < d; i++ {
		c.put("a", key(i%10), "v")
	}
}

// simulateBusy runs a test in which c gets all writes late, so that its sums always differ.
func simulateBusy(t *testing.T, test func(t *testing.T, c *world)) {
	simulate(t, quorum.Config{RepairInterval: 50 * time.Millisecond}, func(t *testing.T, c *world) {
		c.faultsOf("c").writeDelay.Store(int64(10 * time.Millisecond))
		test(t, c)
	})
}

func TestRepairLeavesWritesOnTheirWayAlone(t *testing.T) {
	simulateBusy(t, func(t *testing.T, c *world) {
		c.keepWriting(100 * time.Millisecond)
		before := c.nodes["c"].Stats().RepairRounds
		c.keepWriting(time.Second)
		require.Equal(t, before, c.nodes["c"].Stats().RepairRounds)
		for _, p := range c.nodes["c"].Status().Peers {
			require.True(t, p.Reachable && !p.Equal)
		}
		c.keepWriting(time.Second)
		require.Equal(t, before+2, c.nodes["c"].Stats().RepairRounds, "one with each peer after 30 intervals")
	})
}

func TestABusyNodeSoonCopiesWhatItHasMissed(t *testing.T) {
	for name, fail := range map[string]func(c *world){
		"disk": func(c *world) { c.failing.Store("c", "Put") },
		"link": func(c *world) { c.Partition([]string{"a"}, []string{"c"}) },
		"node": func(c *world) { c.stop("c", false) },
	} {
		simulateBusy(t, func(t *testing.T, c *world) {
			fail(c)
			c.put("a", "missed", "v")
			c.wait(15 * time.Millisecond)
			if name == "link" {
				c.wait(3 * time.Second)
			}
			c.failing.Clear()
			c.Heal()
			if c.nodes["c"] == nil {
				c.restart("c")
			}
			c.keepWriting(300 * time.Millisecond)
			require.Equal(t, "v", c.stored("c", "missed"), name)
		})
	}
}

func TestRepairDoesNotWaitForWritesToEnd(t *testing.T) {
	simulateBusy(t, func(t *testing.T, c *world) {
		var writing sync.WaitGroup
		defer writing.Wait()
		writing.Go(func() { c.keepWriting(700 * time.Millisecond) })
		time.Sleep(100 * time.Millisecond)
		require.NoError(t, c.nodes["c"].Repair(c.within(500*time.Millisecond)))
	})
}

func TestTheScrubberFindsDamageWithinADay(t *testing.T) {
	sim.Run(t, sim.Config{Limit: 48 * time.Hour}, func(w *sim.World) {
		c := newWorld(w, quorum.Config{RepairInterval: 20 * time.Minute, TombstoneLifetime: 1000 * time.Hour}, abc...)
		c.join(abc...)
		for i := range 300 {
			c.put("a", key(i), "v")
		}
		c.wait(time.Second)
		for i := range 300 {
			c.damage(key(i), "c")
		}
		c.wait(12 * time.Hour)
		require.InDelta(w.T(), 150, c.nodes["c"].Stats().Healed, 50)
		c.wait(14 * time.Hour)
		require.EqualValues(w.T(), 300, c.nodes["c"].Stats().Healed)
	})
}

func TestTheScrubberReadsAtMostOneMebibyteInAStep(t *testing.T) {
	sim.Run(t, sim.Config{Limit: 72 * time.Hour}, func(w *sim.World) {
		const size = 32 << 10
		c := newWorld(w, quorum.Config{N: 1, RepairInterval: 24 * time.Hour, TombstoneLifetime: 1000 * time.Hour}, "a")
		c.join("a")
		for i := range 100 {
			c.put("a", key(i), string(make([]byte, size)))
		}
		var most int64
		for range 60 {
			most = max(most, c.diskReads(func() { c.wait(time.Hour) }))
		}
		require.EqualValues(w.T(), 1<<20, most*size)
	})
}
