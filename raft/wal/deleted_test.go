package wal_test

import (
	"bytes"
	"io/fs"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/machine"
	"github.com/parley-go/parley/internal/testkit/faultdisk"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/wal"
	"github.com/parley-go/parley/transport/sim"
)

// The test deletes the directory, or all files in it, at a random time. It never calls Health or
// DiskSpace.
func TestNodeReportsDeletedFilesUnasked(t *testing.T) {
	sim.Seeds(t, 3, func(t *testing.T, seed uint64) {
		var logged bytes.Buffer
		sim.Run(t, sim.Config{Seed: seed}, func(w *sim.World) {
			t, random, transport := w.T(), w.Rand("test"), w.Join("a")
			log, err := wal.Open("/data", wal.Config{Machine: transport})
			require.NoError(t, err)
			defer log.Close()
			node, err := raft.Start(raft.Config{
				Transport: transport, Storage: log, StateMachine: &lineMachine{}, Voters: abc[:1],
				Logger: slog.New(slog.NewTextHandler(&logged, nil)),
			})
			require.NoError(t, err)
			defer node.Close()
			propose := func(commands int) {
				for range commands {
					time.Sleep(time.Duration(random.IntN(10)) * time.Second)
					_, err := node.Propose(t.Context(), make([]byte, 4<<10))
					require.NoError(t, err)
				}
			}
			propose(1 + random.IntN(20))
			require.NoError(t, node.Status().StorageFailure)

			files := machine.Of(transport).Disk.(interface{ Unwrap() *faultdisk.Disk }).Unwrap()
			deleted, err := files.List("/data")
			require.NoError(t, err)
			if random.IntN(2) == 0 {
				deleted = []string{"."}
			}
			for _, name := range deleted {
				files.RemoveAll(filepath.Join("/data", name))
			}
			propose(1 + random.IntN(20))
			time.Sleep(65 * time.Second)
			require.ErrorIs(t, node.Status().StorageFailure, fs.ErrNotExist)
			propose(20)
		})
		require.Equal(t, 1, strings.Count(logged.String(), "level=ERROR"), logged.String())
	})
}
