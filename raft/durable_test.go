package raft_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

// A watchedTable counts the work of a ticketTable.
type watchedTable struct {
	ticketTable
	applies, restores int
	restoreErr        error
}

func newWatchedTable() *watchedTable {
	return &watchedTable{ticketTable: ticketTable{results: map[uint64][]byte{}}}
}

func (t *watchedTable) Apply(commands []raft.Command) error {
	t.applies += len(commands)
	return t.ticketTable.Apply(commands)
}

func (t *watchedTable) Restore(r io.Reader) error {
	t.restores++
	return errors.Join(t.ticketTable.Restore(r), t.restoreErr)
}

func TestDurableStateAfterARestart(t *testing.T) {
	for name, want := range map[string]struct{ applies, restores int }{
		"whole": {0, 0}, "last transaction lost": {1, 0}, "empty": {1, 1}, "restore interrupted": {1, 1},
		"results lost": {0, 0}, "recovered": {0, 0}, "behind the snapshot": {1, 1},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, noFaults, func(w *sim.World) {
				t, ctx, table := w.T(), w.T().Context(), newWatchedTable()
				config := raft.Config{Transport: w.Join("a"), Storage: raft.NewMemoryStorage(), StateMachine: table, Voters: abc[:1]}
				n := must(raft.Start(config))
				session := must(n.NewSession(ctx)).ID()
				propose := func(seq uint64) ([]byte, error) {
					return n.ProposeOnce(ctx, raft.CommandID{Session: session, Seq: seq, Lowest: 1}, nil)
				}
				must(propose(1))
				must(n.NewSession(ctx)) // the snapshot ends with an entry that the machine does not see
				require.NoError(t, n.Snapshot(ctx))
				w.Wait()
				require.Empty(t, table.results)
				before := ticketTable{table.last, table.index, maps.Clone(table.results)}
				must(propose(2))
				require.NoError(t, n.Close())

				switch name {
				case "last transaction lost":
					table.ticketTable = before
				case "behind the snapshot":
					table.ticketTable = ticketTable{index: session, results: map[uint64][]byte{}}
				case "empty":
					*table = *newWatchedTable()
				case "restore interrupted":
					table.index, table.restoreErr = 0, io.ErrShortWrite
					_, err := raft.Start(config)
					require.ErrorIs(t, err, io.ErrShortWrite)
				case "results lost":
					clear(table.results)
				case "recovered":
					must(raft.Recover(config.Storage, raft.Membership{Voters: abc[:1]}))
					require.NoError(t, must(raft.Start(config)).Close())
				}
				table.applies, table.restores, table.restoreErr = 0, 0, nil
				n = must(raft.Start(config))
				defer n.Close()
				require.Equal(t, "1", string(must(propose(1))))
				if result, err := propose(2); name == "results lost" {
					require.ErrorIs(t, err, raft.ErrResultDropped)
				} else {
					require.Equal(t, "2", string(result))
				}
				require.Equal(t, want.applies, table.applies)
				require.Equal(t, want.restores, table.restores)
				require.Equal(t, "3", string(must(propose(3))))
			})
		})
	}
}

func TestDurableStateWithoutItsLogIsKept(t *testing.T) {
	sim.Run(t, noFaults, func(w *sim.World) {
		table := &ticketTable{last: 5, index: 7}
		_, err := raft.Start(raft.Config{Transport: w.Join("a"), Storage: raft.NewMemoryStorage(), StateMachine: table, Voters: abc})
		require.ErrorIs(w.T(), err, raft.ErrInvalid)
		require.ErrorContains(w.T(), err, "has applied entry 7, but Config.Storage ends at entry 0")
		require.Equal(w.T(), &ticketTable{last: 5, index: 7}, table)
	})
}

// The test follows "If the database is ahead of the log", for a single voter whose log has lost its end.
func TestDurableStateAheadOfItsLogIsRestored(t *testing.T) {
	const lost = 5
	sim.Run(t, noFaults, func(w *sim.World) {
		t, ctx, table := w.T(), w.T().Context(), &ticketTable{}
		config := raft.Config{Transport: w.Join("a"), Storage: raft.NewMemoryStorage(), StateMachine: table, Voters: abc[:1]}
		n := must(raft.Start(config))
		must(n.Propose(ctx, nil))
		require.NoError(t, n.Close())
		table.last += lost
		table.index += lost
		must(raft.Recover(config.Storage, raft.Membership{Voters: abc[:1]}))
		_, err := raft.Start(config)
		require.ErrorContains(t, err, "keep the state")

		var backup bytes.Buffer
		config.Storage, config.StateMachine = raft.NewMemoryStorage(), struct{ raft.StateMachine }{table}
		n = must(raft.Start(config))
		require.NoError(t, n.Ready(ctx))
		require.NoError(t, n.Backup(ctx, &backup))
		require.NoError(t, n.Close())

		config.Storage, config.StateMachine, config.Backup = raft.NewMemoryStorage(), &ticketTable{}, &backup
		n = must(raft.Start(config))
		defer n.Close()
		require.Equal(t, fmt.Sprint(lost+2), string(must(n.Propose(ctx, nil))))
	})
}

// The disks differ in speed, so entries are committed before a node has saved them.
func TestDurableSessionsAreExactlyOnceUnderCrashes(t *testing.T) {
	sim.Seeds(t, 3, func(t *testing.T, seed uint64) {
		sim.Run(t, sim.Config{Seed: seed}, func(w *sim.World) {
			t, ctx, random := w.T(), w.T().Context(), w.Rand("crashes")
			nodes, tables, disks := map[string]*raft.Node{}, map[string]*watchedTable{}, map[string]*raft.MemoryStorage{}
			start := func(transport *sim.Transport) {
				name := transport.Local()
				disk := &slowNode{MemoryStorage: disks[name]}
				disk.save.ctx, disk.save.takes = transport.Context(), time.Duration(random.Int64N(int64(50*time.Millisecond)))
				nodes[name] = must(raft.Start(raft.Config{
					Transport: transport, Storage: disk, StateMachine: tables[name], Voters: abc, SnapshotEntries: 15, KeepEntries: 3,
				}))
			}
			for _, name := range abc {
				tables[name], disks[name] = newWatchedTable(), raft.NewMemoryStorage()
				start(w.Join(name))
			}
			session := must(must(raft.Connect(w.Join("client"), abc...)).NewSession(ctx))
			const commands = 150
			results := make(chan string, commands)
			go func() {
				for range commands {
					results <- string(must(session.Propose(ctx, nil)))
				}
			}()
			for len(results) < commands {
				name := abc[random.IntN(3)]
				w.Crash(name)
				require.NoError(t, nodes[name].Close())
				time.Sleep(time.Duration(random.Int64N(int64(time.Second))))
				w.Restart(name, start)
				time.Sleep(time.Duration(random.Int64N(int64(time.Second))))
			}
			for i := range commands {
				require.Equal(t, fmt.Sprint(i+1), <-results)
			}
			for _, name := range abc {
				defer nodes[name].Close()
				require.NoError(t, nodes[name].Barrier(ctx))
				require.Equal(t, commands, tables[name].last)
			}
		})
	})
}

// A transactionTable holds a transaction from Snapshot until the snapshot is written.
type transactionTable struct {
	ticketTable
	open int
}

func (t *transactionTable) Snapshot() (func(io.Writer) error, error) {
	t.open++
	return func(io.Writer) error { t.open--; return nil }, nil
}

func TestFailedSnapshotEndsItsTransaction(t *testing.T) {
	sim.Run(t, noFaults, func(w *sim.World) {
		t, table := w.T(), &transactionTable{}
		full := &watchedStorage{MemoryStorage: raft.NewMemoryStorage(), world: w, onCreate: func() error { return io.ErrShortWrite }}
		n := must(raft.Start(raft.Config{Transport: w.Join("a"), Storage: full, StateMachine: table, Voters: abc[:1]}))
		defer n.Close()
		require.NoError(t, n.Ready(t.Context()))
		require.ErrorIs(t, n.Snapshot(t.Context()), io.ErrShortWrite)
		require.Zero(t, table.open)
	})
}
