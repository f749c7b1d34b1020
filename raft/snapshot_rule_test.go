package raft_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
)

// Each command has a little more than 1 MiB in the log.
func TestLogFollowsTheSizeOfTheLastSnapshot(t *testing.T) {
	const half = 1 << 19
	for _, row := range []struct {
		name        string
		config      raft.Config
		state, want int // bytes, and commands between two snapshots
	}{
		{"small state", raft.Config{}, 100, 4},
		{"medium state", raft.Config{}, 9<<20 + half, 10},
		{"large state", raft.Config{}, 70 << 20, 64},
		{"small state, SnapshotBytes of 64 MiB", raft.Config{SnapshotBytes: raft.DefaultSnapshotBytes}, 100, 64},
		{"medium state, low SnapshotBytes", raft.Config{SnapshotBytes: 2 << 20}, 9<<20 + half, 2},
		{"small state, other SnapshotEntries", raft.Config{SnapshotEntries: 20}, 100, 19}, // and the entry of the new term
	} {
		t.Run(row.name, func(t *testing.T) {
			runLoaded(t, noFaults, func(t *testing.T, g *loadedGroup) {
				g.config = row.config
				g.config.Voters = abc[:1]
				g.configure = func(_ string, s *slowNode) { s.size = row.state }
				node, command := g.start("a").node, make([]byte, 1<<20)
				require.NoError(t, node.Ready(g.within(time.Minute)))
				require.NoError(t, node.Snapshot(g.ctx))

				g.crash("a") // the size must come from the stored snapshot
				node = g.start("a").node
				require.NoError(t, node.Ready(g.within(time.Minute)))
				commands := 0
				for last := node.Stats().Snapshots; node.Stats().Snapshots == last; commands++ {
					require.Less(t, commands, row.want, "no snapshot")
					_, err := node.Propose(g.ctx, command)
					require.NoError(t, err)
					g.Wait()
				}
				require.Equal(t, row.want, commands)
			})
		})
	}
}

// The leader takes several snapshots while the follower is away, and several more while it restores one.
func TestFollowerThatRestartsUnderLoadNeedsOneSnapshot(t *testing.T) {
	for name, state := range map[string]int{"small state": 100, "medium state": 6 << 20} {
		t.Run(name, func(t *testing.T) {
			runLoaded(t, noFaults, func(t *testing.T, g *loadedGroup) {
				g.config.KeepEntries = 5
				g.configure = func(_ string, s *slowNode) { s.size, s.restore.takes = state, 3*time.Second }
				g.startGroup()
				leader, follower := g.nodes[g.leader()].node, g.follower()
				g.repeat(50*time.Millisecond, 256<<10, leader.Propose)
				g.crash(follower)
				time.Sleep(3 * time.Second)

				before := leader.Stats().Snapshots
				restarted := g.start(follower).node
				require.NoError(t, restarted.Ready(g.within(10*time.Second)))
				require.GreaterOrEqual(t, leader.Stats().Snapshots-before, uint64(2))
				require.True(t, g.keepsUp(follower))
				require.EqualValues(t, 1, restarted.Stats().Fetched)
				g.requireNoFailureSince(0)
			})
		})
	}
}

// The log of a large table can be several times MaxUnapplied.
func TestGroupRestartsWithALogAboveMaxUnapplied(t *testing.T) {
	runLoaded(t, noFaults, func(t *testing.T, g *loadedGroup) {
		const commands, size = 12, 256 << 10
		g.config.MaxCommand = size
		g.config.MaxUnapplied = 2 * size
		g.startGroup()
		for range commands {
			_, err := g.nodes[g.leader()].node.Propose(g.ctx, make([]byte, size))
			require.NoError(t, err)
		}
		for _, name := range abc {
			g.crash(name)
		}

		g.configure = func(_ string, s *slowNode) { s.apply.takes = 2 * g.config.Election }
		for _, name := range abc {
			g.start(name)
		}
		for _, name := range abc {
			node := g.nodes[name].node
			require.NoError(t, node.Ready(g.within(time.Minute)))
			require.GreaterOrEqual(t, g.nodes[name].count.Load(), uint64(commands))
			_, err := node.Propose(g.within(time.Minute), nil)
			require.NoError(t, err)
		}
	})
}
