package main

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/wal"
)

func TestCleanStopSavesASnapshotOfAYoungLog(t *testing.T) {
	for name, row := range map[string]struct {
		compacted bool
		want      uint64
	}{
		"never compacted": {false, 1},
		"compacted":       {true, 0},
	} {
		t.Run(name, func(t *testing.T) {
			simulateCluster(t, 1, func(t *testing.T, c *simulatedCluster) {
				for range 25 { // more than KeepEntries
					require.Equal(t, "+OK", c.send("a", "SET k v EX 86400"))
				}
				for _, name := range simulatedNodes {
					s := c.store(name)
					c.waitReady()
					if row.compacted {
						require.NoError(t, s.node.Snapshot(t.Context()))
						time.Sleep(time.Second)
					}
					before := s.node.Stats().Snapshots
					require.NoError(t, s.close())
					require.Equal(t, row.want, s.node.Stats().Snapshots-before)
					saved, _, err := wal.Read(c.dirs[name])
					require.NoError(t, err)
					require.Greater(t, saved.Snapshot.Index, uint64(25))

					c.Crash(name)
					c.start(name)
					require.Equal(t, "$1 v", c.send(name, "GET k"))
				}
			})
		})
	}
}

// A slowSnapshotStorage takes ten seconds to begin a snapshot.
type slowSnapshotStorage struct{ raft.Storage }

func (s slowSnapshotStorage) CreateSnapshot(info raft.SnapshotInfo) (raft.SnapshotWriter, error) {
	time.Sleep(10 * time.Second)
	return s.Storage.CreateSnapshot(info)
}

func TestSlowSnapshotLeavesTimeForTheHandover(t *testing.T) {
	simulateCluster(t, 1, func(t *testing.T, c *simulatedCluster) {
		c.kill("a")
		log, err := wal.Open(c.dirs["a"], wal.Config{})
		require.NoError(t, err)
		node, err := raft.Start(raft.Config{Transport: c.Join("a"), Storage: slowSnapshotStorage{log}, StateMachine: &stateMachine{}})
		require.NoError(t, err)
		s := c.store("a")
		s.log, s.node, s.config.election = log, node, raft.DefaultElection
		c.waitReady()
		require.NoError(t, node.TransferLeadership(t.Context(), "a"))

		var stopping sync.WaitGroup
		stopping.Go(func() { assert.NoError(t, s.close()) })
		time.Sleep(s.stopTimeout() + raft.DefaultElection/2) // too short for an election without a handover
		assert.Contains(t, []string{"b", "c"}, c.store("b").node.Status().Leader)
		stopping.Wait()
		c.Crash("a")
		c.start("a")
	})
}
