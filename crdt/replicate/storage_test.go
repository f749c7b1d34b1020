package replicate_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/crdt/replicate"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/wal"
	"github.com/parley-go/parley/transport/mem"
	"github.com/parley-go/parley/transport/sim"
)

type slowDisk struct {
	*raft.MemoryStorage
	delay                time.Duration
	saveErr, snapshotErr error
}

func (d *slowDisk) Save(b raft.Batch) error {
	time.Sleep(d.delay)
	if d.saveErr != nil {
		return d.saveErr
	}
	return d.MemoryStorage.Save(b)
}

func (d *slowDisk) CreateSnapshot(info raft.SnapshotInfo) (raft.SnapshotWriter, error) {
	if d.snapshotErr != nil {
		return nil, d.snapshotErr
	}
	return d.MemoryStorage.CreateSnapshot(info)
}

func increment(n *crdt.GCounter) { n.Add(1) }

func TestRestartsOnAWALKeepTheCountAndTheSize(t *testing.T) {
	dir, node := t.TempDir(), must(mem.NewNetwork().Join("a"))
	defer node.Close()
	for i := range 12 {
		log := must(wal.Open(dir, wal.Config{SegmentSize: 4096}))
		store := must(replicate.Start(crdt.NewGCounter, replicate.Config{Transport: node, Service: "s", Peers: []string{"a"}, Storage: log, HistoryBytes: 1024}))
		require.NoError(t, store.Update(t.Context(), "n", increment))
		require.NoError(t, store.View(t.Context(), "n", func(n *crdt.GCounter) {
			require.EqualValues(t, i+1, n.Value())
			require.Less(t, len(must(n.MarshalBinary())), 28)
		}))
		require.NoError(t, errors.Join(store.Close(), log.Close()))
	}
	require.NotZero(t, must(wal.Verify(dir)).Snapshot.Index)
}

func TestNodeThatRestartsWhileCutOffIsNotReadyButHasItsData(t *testing.T) {
	runSets(t, func(c sets) {
		c.config.StrictReady = true
		c.disks["a"] = raft.NewMemoryStorage()
		c.start("a", "b", "c")
		c.NoError(c.nodes["a"].Ready(c.within(time.Minute)))
		c.requireMissing("a", "cart")
		c.add("a", "cart", "milk")
		c.crash("a")
		c.Partition([]string{"a"}, []string{"b", "c"})
		c.start("a")
		c.ErrorIs(c.nodes["a"].Ready(c.within(time.Minute)), context.DeadlineExceeded)
		c.Equal([]string{"milk"}, c.elements("a", "cart"))
	})
}

func TestNothingLeavesANodeBeforeItIsSaved(t *testing.T) {
	runSets(t, func(c sets) {
		full := errors.New("disk full")
		c.disks["a"] = &slowDisk{MemoryStorage: raft.NewMemoryStorage(), delay: 10 * time.Second, saveErr: full}
		c.start("a", "b")
		c.ErrorIs(c.nodes["a"].Update(c.ctx, "cart", adding("milk")), full)
		c.sleep(20 * time.Second)
		c.requireMissing("b", "cart")
		c.ErrorIs(c.nodes["a"].Status().Err, full)
		c.ErrorIs(c.nodes["a"].Close(), full)
	})
}

func TestWaitWaitsForTheDiskOfThePeer(t *testing.T) {
	runSets(t, func(c sets) {
		c.disks["b"] = &slowDisk{MemoryStorage: raft.NewMemoryStorage(), delay: 3 * time.Second}
		c.start("a", "b")
		c.add("a", "cart", "milk")
		c.NoError(c.nodes["a"].Wait(c.within(time.Minute), 1))
		c.Greater(c.Elapsed(), 3*time.Second)
	})
}

func TestFailedSnapshotLosesNothing(t *testing.T) {
	runSets(t, func(c sets) {
		c.config.HistoryBytes = 1024
		c.disks["a"] = &slowDisk{MemoryStorage: raft.NewMemoryStorage(), snapshotErr: errors.New("disk full")}
		c.start("a")
		for _, element := range kilobytes(5) {
			c.add("a", "cart", element)
		}
		c.Wait()
		c.ErrorContains(c.nodes["a"].Status().Err, "disk full")
		c.crash("a")
		c.start("a")
		c.Len(c.elements("a", "cart"), 5)
	})
}

func TestOldDiskGetsANewReplicaName(t *testing.T) {
	for _, announced := range []bool{true, false} {
		runCluster(t, sim.Config{}, crdt.NewGCounter, func(c *cluster[*crdt.GCounter]) {
			disk := raft.NewMemoryStorage()
			c.disks["a"] = disk
			c.start("a", "b")
			c.NoError(c.nodes["a"].Update(c.ctx, "n", increment))
			c.disks["a"] = disk.Clone()
			c.NoError(c.nodes["a"].Update(c.ctx, "n", increment))
			c.sleep(time.Second)
			old := c.nodes["a"].Status().Replica
			c.crash("a")

			c.config.Restored = announced
			if c.start("a"); !announced {
				c.NoError(c.nodes["a"].Ready(c.within(time.Second)))
			}
			c.NoError(c.nodes["a"].Update(c.ctx, "n", increment))
			c.sleep(time.Second)
			c.NoError(c.nodes["b"].View(c.ctx, "n", func(n *crdt.GCounter) { c.EqualValues(3, n.Value()) }))
			renewed := c.nodes["a"].Status().Replica
			c.NotEqual(old, renewed)

			c.crash("a")
			c.config.Restored = false
			c.start("a")
			c.Equal(renewed, c.nodes["a"].Status().Replica)
		})
	}
}

func TestForeignStorageIsRefused(t *testing.T) {
	node := must(mem.NewNetwork().Join("a"))
	defer node.Close()
	for id, want := range map[raft.Identity]error{
		{}: replicate.ErrInvalid,
		{Group: "replicate//s", Node: "b", Disk: 1}:      replicate.ErrInvalid,
		{Group: "replicate/other/s", Node: "a", Disk: 1}: replicate.ErrInvalid,
		{Group: "replicate//s", Node: "a", Disk: 1}:      crdt.ErrNewerFormat,
	} {
		disk := raft.NewMemoryStorage()
		must(disk.Identify(id))
		check(disk.Save(raft.Batch{Entries: []raft.Entry{{Index: 1, Data: []byte{2}}}}))
		_, err := replicate.Start(crdt.NewGCounter, replicate.Config{Transport: node, Service: "s", Storage: disk})
		require.ErrorIs(t, err, want)
		require.Equal(t, id, must(disk.Identify(raft.Identity{})))
	}
}

func TestUndecodableValueStopsNoOther(t *testing.T) {
	type (
		oldUser  struct{ Name string }
		user     struct{ Name, Mail string }
		register = *crdt.LWWRegister[user]
	)
	for _, history := range []int{0, 1024} {
		runCluster(t, sim.Config{}, crdt.NewLWWRegister[user], func(c *cluster[register]) {
			c.config.HistoryBytes, c.disks["b"] = history, raft.NewMemoryStorage()
			c.start("a", "b")
			write := func(name string, u user) {
				c.NoError(c.nodes["a"].Update(c.ctx, name, func(r register) { r.Set(1, u) }))
			}
			write("saved", user{"Ann", "ann@example.com"})
			c.sleep(time.Second)
			c.crash("b")

			config := c.config
			config.Transport, config.Storage = c.Restart("b", nil), c.disks["b"]
			old := must(replicate.Start(crdt.NewLWWRegister[oldUser], config))
			defer old.Close()
			write("sent", user{"Ben", "ben@example.com"})
			for i := range 30 {
				write(fmt.Sprint(i), user{Name: "Eve"})
			}
			c.sleep(3 * time.Minute)
			read := func(*crdt.LWWRegister[oldUser]) {}
			c.NoError(old.View(c.ctx, "29", read))
			c.True(old.Status().Ready)
			c.Len(old.Status().Undecodable, 2)
			for _, name := range []string{"saved", "sent"} {
				c.ErrorIs(old.Status().Undecodable[name], crdt.ErrUnsupported)
				c.ErrorIs(old.View(c.ctx, name, read), crdt.ErrUnsupported)
				c.NotErrorIs(old.View(c.ctx, name, read), replicate.ErrNotFound, "the first snippet would take it for empty")
			}
			c.ErrorContains(c.nodes["a"].Wait(c.within(time.Second), 1), "cannot decode")

			c.NoError(old.Close())
			c.Crash("b")
			c.start("b")
			c.Contains(c.encodings("b"), "saved")
			c.NoError(c.nodes["b"].Ready(c.within(time.Second)))
			c.requireEqualBytes("a", "b")
			c.Empty(c.nodes["b"].Status().Undecodable)
		})
	}
}

func TestNodeWithAnotherTypeSpoilsNoValue(t *testing.T) {
	runSets(t, func(c sets) {
		c.start("a", "b")
		c.add("a", "cart", "milk")
		config := c.config
		config.Transport = c.Join("c")
		wrong := must(replicate.Start(crdt.NewGCounter, config))
		defer wrong.Close()
		c.NoError(wrong.Update(c.ctx, "cart", increment))
		c.sleep(time.Second)
		c.ErrorContains(c.nodes["a"].Status().Undecodable["cart"], `from "c"`)
		c.Equal([]string{"milk"}, c.elements("a", "cart"))
		c.NoError(c.nodes["a"].SetPeers([]string{"b"}))
		c.sleep(2 * time.Minute)
		c.Empty(c.nodes["a"].Status().Undecodable)
	})
}

func TestValueThatAPeerHasRefusedComesFromAnother(t *testing.T) {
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
		c.requireMissing("c", "cart")
		c.Heal()
		c.sleep(5 * time.Second)
		c.requireEqualBytes("a", "c")
	})
}
