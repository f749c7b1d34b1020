package quorum_test

import (
	"bytes"
	"context"
	"flag"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/sim"
)

var long = flag.Bool("long", false, "measure repair with a million keys, and staleness with 50,000 reads")

// slowRepair makes hours of virtual time cheap.
var slowRepair = quorum.Config{RepairInterval: time.Minute}

// editStorage changes the records of a node while it is stopped.
func (c *world) editStorage(name string, edit func(m *quorum.Memory)) {
	c.stop(name, false)
	edit(c.storages[name])
	c.restart(name)
}

func record(t int64, value string) quorum.Record {
	return quorum.Record{Version: quorum.Version{Time: time.Now().UnixNano() + t, Node: "a"}, Value: []byte(value)}
}

func TestRepairAsksTheOwnersThatReadsAsk(t *testing.T) {
	simulate(t, quorum.Config{}, func(t *testing.T, c *world) {
		all := strings.Split("abcdef", "")
		c.join(all[3:]...)
		c.putKeys("a", "old")
		c.reconfigure("a", 1, all...)
		c.isolate("d")
		c.putKeys("a", "new")
		require.ErrorContains(t, c.nodes["a"].Repair(t.Context()), "d: ", "Repair must not report success")
		c.Heal()
		require.NoError(t, c.nodes["d"].Repair(t.Context()))
		for e := range c.storages["d"].Scan() {
			require.Equal(t, "new", string(e.Record.Value))
		}
		c.wait(5 * time.Second)
		c.requireEqualOwners(3, all...)
		c.requireKeys("d", "new", quorum.Read{R: 3})
		require.Zero(t, c.nodes["d"].Stats().ReadRepairs+c.nodes["d"].Stats().WriteBacks)
	})
}

func TestSumsCoverValuesNotOnlyKeys(t *testing.T) {
	simulate(t, quorum.Config{}, func(t *testing.T, c *world) {
		c.putKeys("a", "value")
		c.editStorage("c", func(m *quorum.Memory) {
			r, _ := m.Get(key(1))
			r.Value = r.Value[:2]
			require.NoError(t, m.Put(key(1), r))
		})
		require.NoError(t, c.nodes["c"].Repair(t.Context()))
		require.Equal(t, "value", c.stored("c", key(1)))
	})
}

func TestEqualHashesDoNotCancelOut(t *testing.T) {
	simulate(t, quorum.Config{}, func(t *testing.T, c *world) {
		older, newer := record(0, "old"), record(1, "new")
		c.editStorage("a", func(m *quorum.Memory) { _, _ = m.Put("x", older), m.Put("y", newer) })
		c.editStorage("b", func(m *quorum.Memory) { _, _ = m.Put("x", newer), m.Put("y", older) })
		c.stop("c", false)
		c.wait(3 * time.Second)
		require.Equal(t, "new new", c.stored("a", "x")+" "+c.stored("b", "y"), "two keys have swapped their records")
		c.restart("c")
		c.wait(3 * time.Second)
		require.Equal(t, 2, c.storages["c"].Len(), "two keys have the same record")
	})
}

// A countingStorage counts the records that are read.
type countingStorage struct {
	quorum.Storage
	gets *atomic.Int64
}

func (s countingStorage) Get(key string) (quorum.Record, error) {
	s.gets.Add(1)
	return s.Storage.Get(key)
}

func TestTheCostOfRepairDependsOnTheDifference(t *testing.T) {
	keys := 20_000
	if *long {
		keys = 1_000_000
	}
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, quorum.Config{N: 2}, "a", "b")
		var gets atomic.Int64
		for _, name := range []string{"a", "b"} {
			c.storages[name] = countingStorage{quorum.NewMemory(), &gets}
			for i := range keys {
				_ = c.storages[name].Put(key(i), record(0, "old"))
			}
		}
		c.startAll("a", "b")
		before := c.stores["b"].Stats()
		require.NoError(t, c.stores["b"].Repair(t.Context()))
		size := c.stores["b"].Stats().RepairBytes - before.RepairBytes
		t.Logf("%d equal keys: %d bytes, %d records read", keys, size, gets.Load())
		require.Less(t, size, uint64(128))
		require.Zero(t, gets.Load())

		for _, different := range []int{1, 100, keys / 100} {
			c.stop("b")
			for i := range different {
				_ = c.storages["b"].Put(key(i), record(-int64(time.Minute), "older"))
			}
			require.NoError(t, c.start("b").Repair(t.Context()))
			stats := c.stores["b"].Stats()
			t.Logf("%d of them differ: %d bytes", different, stats.RepairBytes)
			require.EqualValues(t, different, stats.Copied)
			require.Less(t, stats.RepairBytes, uint64(1024+640*different))
		}
	})
}

// Node c fetches 20 MB through the link of 1 Gbit/s that its reads need.
func TestRepairBesideLoadKeepsTheLatency(t *testing.T) {
	simulate(t, quorum.Config{}, func(t *testing.T, c *world) {
		c.Link("a", "c").Set(sim.Faults{Bandwidth: 125_000_000})
		c.stop("b", false)
		c.put("a", "k", "v")
		measure := func() time.Duration {
			began := time.Now()
			c.get("c", "k")
			return time.Since(began)
		}
		idle, large := measure(), record(0, strings.Repeat("x", 10_000))
		c.editStorage("a", func(m *quorum.Memory) {
			for i := range 2000 {
				_ = m.Put(key(i), large)
			}
		})
		var slowest time.Duration
		for c.nodes["c"].Stats().Copied < 2000 {
			slowest = max(slowest, measure())
		}
		t.Logf("a read takes %v, and at most %v during the repair", idle, slowest)
		require.Less(t, slowest, idle*13/10)
	})
}

func TestTombstonesEndAfterTheirLifetime(t *testing.T) {
	simulate(t, slowRepair, func(t *testing.T, c *world) {
		c.put("a", "kept", "v")
		c.delete("a", "k")
		c.wait(59 * time.Minute)
		require.Equal(t, 1, c.nodes["b"].Stats().Tombstones)
		c.wait(21 * time.Minute)
		for _, name := range abc {
			require.Equal(t, 1, c.storages[name].Len())
			require.EqualValues(t, 1, c.nodes[name].Stats().TombstonesRemoved)
		}
		c.skew = func(string) time.Duration { return -24 * time.Hour }
		c.join("late")
		c.put("late", "k", "from a clock that is behind")
		require.Equal(t, "from a clock that is behind", c.get("b", "k"))
	})
}

func TestAnOwnerThatWasAwayLongerThanTombstonesLive(t *testing.T) {
	for _, removed := range []bool{false, true} {
		simulate(t, quorum.Config{TombstoneLifetime: 10 * time.Second}, func(t *testing.T, c *world) {
			c.putKeys("a", "v")
			c.stop("c", false)
			c.delete("a", key(0))
			if removed {
				c.reconfigure("a", 1, "a", "b")
			}
			c.wait(time.Minute)
			require.Equal(t, removed, c.nodes["a"].Stats().Tombstones == 0)
			c.restart("c")
			c.reconfigure("a", 2, abc...)
			require.Empty(t, c.get("c", key(0)))
			c.wait(time.Minute)
			c.requireEqualOwners(3, abc...)
			require.Equal(t, 29, c.storages["c"].Len())
		})
	}
}

func TestAnOldBackupPutBackBringsNoValueBack(t *testing.T) {
	simulate(t, slowRepair, func(t *testing.T, c *world) {
		c.putKeys("a", "v")
		backup := c.backup("c")
		c.delete("a", key(0))
		c.wait(90 * time.Minute)
		require.Zero(t, c.nodes["a"].Stats().Tombstones)
		c.stop("c", true)
		c.storages["c"] = backup
		c.restart("c") // without Config.Restored
		require.Empty(t, c.get("c", key(0)))
		c.wait(3 * time.Minute)
		c.requireEqualOwners(3, abc...)
		require.Equal(t, 29, backup.Len())
		require.EqualValues(t, 1, c.nodes["c"].Stats().Discarded)
	})
}

func TestARestoredNodeCountsOnlyAfterItHasCopied(t *testing.T) {
	simulate(t, quorum.Config{}, func(t *testing.T, c *world) {
		backup := c.backup("c")
		c.stop("b", false)
		c.put("a", "k", "v")
		c.stop("a", false)
		c.stop("c", true)
		c.restart("b")
		c.storages["c"], c.config.Restored = backup, true
		c.restart("c")
		_, err := c.stores["b"].Get(t.Context(), "k")
		require.ErrorIs(t, err, quorum.ErrRecovering)
	})
}

// A writeRecorder is a Transport that keeps the writes that it has sent.
type writeRecorder struct {
	transport.Transport
	writes chan []byte
}

func (r *writeRecorder) Unwrap() transport.Transport { return r.Transport }

func (r *writeRecorder) Call(ctx context.Context, to, service string, request []byte) ([]byte, error) {
	if request[1] == putRecord || request[1] == repairRecord {
		r.writes <- bytes.Clone(request)
	}
	return r.Transport.Call(ctx, to, service, request)
}

func TestALateMessageBringsNoValueBack(t *testing.T) {
	simulate(t, slowRepair, func(t *testing.T, c *world) {
		recorder := &writeRecorder{writes: make(chan []byte, 100)}
		c.wrap = func(tr transport.Transport) transport.Transport { recorder.Transport = tr; return recorder }
		c.join("client")
		c.Cut("client", "c")
		c.put("client", "k", "v")
		c.Heal()
		c.get("client", "k", quorum.Read{R: 3})
		c.delete("a", "k")
		c.wait(90 * time.Minute)
		require.Len(t, recorder.writes, 4, "three writes and a repair")
		for range 4 {
			_, err := recorder.Transport.Call(t.Context(), "b", quorum.DefaultService, <-recorder.writes)
			require.NoError(t, err)
			require.Zero(t, c.storages["b"].Len())
		}
	})
}

func TestAClockThatRunsAheadBlocksNobody(t *testing.T) {
	simulate(t, quorum.Config{}, func(t *testing.T, c *world) {
		c.delete("b", "deleted")
		c.stop("a", false)
		c.skew = func(string) time.Duration { return 1000 * time.Hour }
		c.restart("a")
		_, err := c.stores["a"].Put(t.Context(), key(0), []byte("ahead"), quorum.Version{})
		require.ErrorIs(t, err, quorum.ErrSkew)
		c.wait(time.Minute) // repair spreads the write
		c.putKeys("b", "v")
		c.requireKeys("a", "v")
		require.Equal(t, 1, c.nodes["a"].Stats().Tombstones, "one clock must not end tombstones")
	})
}

// a cannot save the incarnation of c, so c must not copy from it.
func TestRepairAndReadyNameAPeerWithAFullDisk(t *testing.T) {
	simulate(t, quorum.Config{}, func(t *testing.T, c *world) {
		c.failing.Store("a", "SaveState")
		c.stop("c", true)
		c.restart("c")
		require.ErrorIs(t, c.nodes["a"].Repair(c.within(time.Minute)), errDiskFull)
		var failed quorum.NodeError
		err := c.nodes["c"].Repair(c.within(time.Minute))
		require.NotErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorAs(t, err, &failed)
		require.ErrorAs(t, c.nodes["c"].Ready(c.within(time.Second)), &failed)
		require.Equal(t, "a", failed.Node)
		require.ErrorIs(t, c.nodes["a"].Status().Err, errDiskFull)
		c.failing.Clear()
		c.ready("c")
		require.NoError(t, c.nodes["c"].Repair(t.Context()))
	})
}

func TestAFullDiskIsReportedAlthoughWritesSucceed(t *testing.T) {
	var log strings.Builder
	simulate(t, quorum.Config{Logger: slog.New(slog.NewTextHandler(&log, nil))}, func(t *testing.T, c *world) {
		log.Reset()
		c.failing.Store("a", "Put")
		for _, key := range []string{"one", "two"} {
			c.put("b", key, "value")
		}
		require.Error(t, c.nodes["a"].Repair(t.Context()))
		require.ErrorIs(t, c.nodes["a"].Status().Err, errDiskFull)
		require.NoError(t, c.nodes["b"].Status().Err)

		c.failing.Clear()
		require.NoError(t, c.nodes["a"].Repair(t.Context()))
		require.NoError(t, c.nodes["a"].Status().Err)
	})
	require.Equal(t, 1, strings.Count(log.String(), `node=a err="disk is full"`), log.String())
}

// The marks of d pass a deletion while d does not own the key. Then d copies the old value.
func TestATombstoneStaysUntilANewOwnerHasComparedItsKeys(t *testing.T) {
	simulate(t, shortLifetime, func(t *testing.T, c *world) {
		c.join("d")
		c.reconfigure("a", 1, "a", "b", "c", "d")
		placed, k := newRing(t, "a", "b", "c", "d"), key(0)
		for i := 1; slices.Contains(placed.Owners(nil, k, 3), "d"); i++ {
			k = key(i)
		}
		c.put("a", k, "v")
		c.wait(time.Second)
		c.failing.Store("b", "Put")
		c.failing.Store("c", "Put")
		_, err := c.stores["a"].Delete(t.Context(), k, quorum.Version{})
		require.ErrorIs(t, err, quorum.ErrUncertain)
		c.wait(10 * time.Second)

		c.Partition([]string{"a"}, []string{"d"})
		c.reconfigure("b", 2, "a", "b", "d")
		c.failing.Store("d", "Put Delete")
		c.failing.Delete("b")
		require.Empty(t, c.get("a", k))
		c.Heal()
		c.wait(10 * time.Second)
		c.failing.Clear()
		c.wait(10 * time.Second)
		require.Empty(t, c.get("a", k, quorum.Read{R: 3}))
		require.Zero(t, c.nodes["a"].Stats().Tombstones)
	})
}

// While its record is damaged, a skips the tombstone of b. Then it heals to the value of c.
func TestATombstoneStaysUntilADamagedOwnerHasCopiedIt(t *testing.T) {
	simulate(t, shortLifetime, func(t *testing.T, c *world) {
		c.put("a", "k", "v")
		c.wait(time.Second)
		c.failing.Store("a", "Put Delete")
		c.failing.Store("c", "Put")
		_, err := c.stores["b"].Delete(t.Context(), "k", quorum.Version{})
		require.ErrorIs(t, err, quorum.ErrUncertain)
		c.damage("k", "a")
		c.wait(10 * time.Second)

		c.Partition([]string{"a"}, []string{"b"})
		c.failing.Delete("a")
		c.wait(10 * time.Second)
		require.False(t, c.faultsOf("a").hasDamage())
		c.failing.Store("a", "Put Delete")
		c.failing.Delete("c")
		c.wait(2 * time.Second)
		require.Empty(t, c.get("b", "k"))
		c.Heal()
		c.wait(10 * time.Second)
		c.failing.Clear()
		c.wait(10 * time.Second)
		require.Empty(t, c.get("a", "k", quorum.Read{R: 3}))
		require.Zero(t, c.nodes["b"].Stats().Tombstones)
	})
}

// As above, but d compares its keys with a while a cannot read the tombstone.
func TestATombstoneStaysUntilANewOwnerCouldReadIt(t *testing.T) {
	simulate(t, shortLifetime, func(t *testing.T, c *world) {
		c.join("d")
		c.reconfigure("a", 1, "a", "b", "c", "d")
		placed, k := newRing(t, "a", "b", "c", "d"), key(0)
		for i := 1; slices.Contains(placed.Owners(nil, k, 3), "d"); i++ {
			k = key(i)
		}
		c.put("a", k, "v")
		c.wait(time.Second)
		c.failing.Store("b", "Put")
		c.failing.Store("c", "Put")
		_, err := c.stores["a"].Delete(t.Context(), k, quorum.Version{})
		require.ErrorIs(t, err, quorum.ErrUncertain)
		c.wait(10 * time.Second)

		c.Partition([]string{"a"}, []string{"d"})
		c.reconfigure("b", 2, "a", "b", "d")
		c.wait(2 * time.Second)
		c.failing.Store("d", "Put Delete")
		c.failing.Delete("b")
		require.Empty(t, c.get("a", k))
		c.failing.Store("a", "Put Delete")
		c.damage(k, "a")
		c.Heal()
		c.wait(3 * time.Second)
		c.failing.Delete("a")
		c.wait(10 * time.Second)
		c.failing.Clear()
		c.wait(10 * time.Second)
		require.Empty(t, c.get("a", k, quorum.Read{R: 3}))
		require.Zero(t, c.nodes["a"].Stats().Tombstones)
	})
}

// A full page would take longer than Timeout. With the longer delay, so would two records.
func TestANodeRecoversFromPeersWithSlowReads(t *testing.T) {
	for _, delay := range []time.Duration{100 * time.Millisecond, 1200 * time.Millisecond} {
		t.Run(delay.String(), func(t *testing.T) {
			simulate(t, quorum.Config{}, func(t *testing.T, c *world) {
				c.putKeys("a", "v")
				c.wait(time.Second)
				c.faultsOf("a").readDelay.Store(int64(delay))
				c.faultsOf("b").readDelay.Store(int64(delay))
				c.stop("c", true)
				c.restart("c")
				c.ready("c")
				require.Equal(t, 30, c.storages["c"].Len())
			})
		})
	}
}
