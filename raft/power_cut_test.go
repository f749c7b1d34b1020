package raft_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/wal"
	"github.com/parley-go/parley/transport/sim"
)

// A poweredGroup keeps its logs on the disks of the simulator, which lose what is not synced.
type poweredGroup struct {
	*sim.World
	nodes map[string]*raft.Node
	logs  map[string]*wal.Log
}

func (g *poweredGroup) boot(machine *sim.Transport, voters []string) {
	log := must(wal.Open("/data", wal.Config{Machine: machine}))
	config := raft.Config{Transport: machine, Storage: log, StateMachine: &recorder{}, Voters: voters, Seed: 1}
	g.nodes[machine.Local()] = must(raft.Start(config))
	g.logs[machine.Local()] = log
}

func (g *poweredGroup) cutPower(names ...string) {
	for _, name := range names {
		if g.nodes[name] == nil {
			continue
		}
		g.Crash(name)
		_ = g.nodes[name].Close() // always nil
		_ = g.logs[name].Close()  // its disk has gone
		delete(g.nodes, name)
	}
}

// The disk of c is replaced, and no command follows. Then all power fails, and only b and c return.
// An earlier cut can still stop the group. See docs/guarantees.md#lost-disks.
func TestReplacedDiskOfAnIdleGroupCountsAfterAPowerCut(t *testing.T) {
	sim.Seeds(t, 10, func(t *testing.T, seed uint64) {
		sim.Run(t, sim.Config{Seed: seed}, func(w *sim.World) {
			t := w.T()
			g := &poweredGroup{World: w, nodes: map[string]*raft.Node{}, logs: map[string]*wal.Log{}}
			defer g.cutPower(abc...)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			for _, name := range abc {
				g.boot(w.Join(name), abc)
			}
			must(g.nodes["a"].Propose(ctx, []byte("before")))
			g.cutPower("c")
			w.Wipe("c")
			time.Sleep(5 * time.Second)
			g.boot(w.Restart("c", nil), nil)
			require.NoError(t, g.nodes["c"].Ready(ctx))
			time.Sleep(raft.DefaultHeartbeat * 6 / 5)

			g.cutPower(abc...)
			g.boot(w.Restart("b", nil), nil)
			g.boot(w.Restart("c", nil), nil)
			_, err := g.nodes["b"].Propose(ctx, []byte("after"))
			require.NoError(t, err)
		})
	})
}
