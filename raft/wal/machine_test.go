package wal_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/wal"
	"github.com/parley-go/parley/transport/sim"
)

func TestSavedEntriesSurviveACrashOfASimulatedMachine(t *testing.T) {
	sim.Seeds(t, 5, func(t *testing.T, seed uint64) {
		sim.Run(t, sim.Config{Seed: seed}, func(w *sim.World) {
			t := w.T()
			log, err := wal.Open("/data", wal.Config{Machine: w.Join("a")})
			require.NoError(t, err)
			time.AfterFunc(100*time.Millisecond, func() { w.Crash("a") })
			saved := 0
			for {
				entry := raft.Entry{Index: uint64(saved + 1), Term: 1, Kind: raft.EntryCommand, Data: make([]byte, 1000)}
				if log.Save(raft.Batch{Hard: raft.HardState{Term: 1}, Entries: []raft.Entry{entry}}) != nil {
					break
				}
				saved++
			}
			require.Greater(t, saved, 50)

			log, err = wal.Open("/data", wal.Config{Machine: w.Join("a")})
			require.NoError(t, err)
			state, err := log.Load()
			require.NoError(t, err)
			require.Contains(t, []int{saved, saved + 1}, len(state.Entries))
		})
	})
}

// The durations of the syncs depend on the names of the files, but not on the separator of the system.
func TestSeedGivesTheSameRunInEveryBuild(t *testing.T) {
	sim.Run(t, sim.Config{Seed: 7}, func(w *sim.World) {
		l, err := wal.Open("/data", wal.Config{Machine: w.Join("a")})
		require.NoError(w.T(), err)
		defer l.Close()
		for term := range uint64(10) {
			require.NoError(w.T(), l.Save(raft.Batch{Hard: raft.HardState{Term: term + 1}}))
		}
		require.Equal(w.T(), 10_469_075*time.Nanosecond, w.Elapsed())
	})
}
