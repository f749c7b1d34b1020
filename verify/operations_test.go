package verify

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/wal"
	"github.com/parley-go/parley/transport/sim"
)

// Each test follows one section of docs/raft-operations.md. The logs are in real
// directories. The network and the time are simulated.

// An operator runs the nodes of one group.
type operator struct {
	*sim.World
	t       *testing.T
	ctx     context.Context
	root    string
	joined  map[string]bool
	nodes   map[string]operatedNode
	written int // number of acknowledged keys
}

type operatedNode struct {
	runningNode
	log *wal.Log
}

// operate calls f. Afterwards, the group must accept writes, and all running nodes must
// have all keys.
func operate(t *testing.T, f func(t *testing.T, o *operator)) {
	root := t.TempDir()
	sim.Run(t, sim.Config{Seed: 1}, func(w *sim.World) {
		ctx, cancel := context.WithTimeout(w.T().Context(), 5*time.Minute)
		defer cancel()
		o := &operator{World: w, t: w.T(), ctx: ctx, root: root, joined: map[string]bool{}, nodes: map[string]operatedNode{}}
		defer func() { o.crash(o.running()...) }()
		f(o.t, o)
		o.check()
		o.write(3)
		o.check()
	})
}

func (o *operator) dir(name string) string { return filepath.Join(o.root, name) }
func (o *operator) running() []string      { return slices.Sorted(maps.Keys(o.nodes)) }

// start starts a node with the Voters and the Backup of config.
func (o *operator) start(name string, config raft.Config) {
	start := func(t *sim.Transport) {
		store := &keyValueStore{values: map[string]string{}}
		config.Transport, config.StateMachine, config.SnapshotEntries, config.KeepEntries = t, store, 10, 2
		node, log, err := startNode(o.dir(name), config)
		require.NoError(o.t, err)
		o.nodes[name] = operatedNode{runningNode{node, store}, log}
	}
	if o.joined[name] {
		o.Restart(name, start)
		return
	}
	o.joined[name] = true
	start(o.Join(name))
}

// startGroup starts all voters, and writes enough for a snapshot.
func (o *operator) startGroup(voters ...string) (config raft.Config) {
	config.Voters = voters
	for _, name := range voters {
		o.start(name, config)
	}
	o.waitReady(voters...)
	o.write(13)
	return config
}

func (o *operator) waitReady(names ...string) {
	for _, name := range names {
		require.NoError(o.t, o.nodes[name].Ready(o.ctx), name)
	}
}

func (o *operator) crash(names ...string) {
	for _, name := range names {
		o.Crash(name)
		require.NoError(o.t, o.nodes[name].Close())
		require.NoError(o.t, o.nodes[name].log.Close())
		delete(o.nodes, name)
	}
}

func (o *operator) stop(names ...string) {
	for _, name := range names {
		require.NoError(o.t, stopNode(o.ctx, o.nodes[name].Node, o.nodes[name].log))
		time.Sleep(20 * time.Millisecond) // a transport sends its last messages when it closes
		o.crash(name)
	}
}

func (o *operator) emptyDirectory(name string) { require.NoError(o.t, os.RemoveAll(o.dir(name))) }

// add starts a node and adds it through another one.
func (o *operator) add(name, through string) {
	o.start(name, raft.Config{})
	require.NoError(o.t, addLearner(o.ctx, o.nodes[through].Node, name))
	require.NoError(o.t, becomeVoter(o.ctx, o.nodes[name].Node))
}

// write writes more keys, through the running nodes in turn.
func (o *operator) write(count int) {
	for range count {
		node := o.nodes[o.running()[o.written%len(o.nodes)]]
		_, err := node.Propose(o.ctx, encodeCommand(fmt.Sprint(o.written), command{name: "SET", value: "v"}))
		require.NoError(o.t, err)
		o.written++
	}
}

func (o *operator) check() {
	for _, name := range o.running() {
		require.NoError(o.t, o.nodes[name].Barrier(o.ctx), name)
		require.Len(o.t, o.nodes[name].store.values, o.written, name)
	}
}

func TestOperatorStartsAGroup(t *testing.T) {
	operate(t, func(t *testing.T, o *operator) {
		config := raft.Config{Voters: []string{"a", "b", "c"}}
		o.start("a", config)
		o.start("b", config)
		time.Sleep(5 * time.Second)
		require.Contains(t, o.nodes["a"].Status().NoLeaderReason, "voters do not answer: c")
		o.start("c", config)
		o.waitReady("a", "b", "c")
		o.crash("a")
	})
}

func TestOperatorStopsAllNodes(t *testing.T) {
	operate(t, func(_ *testing.T, o *operator) {
		config := o.startGroup("a", "b", "c")
		o.stop("a", "b", "c")
		o.start("c", config)
		o.start("a", config)
	})
}

func TestOperatorAddsNodes(t *testing.T) {
	operate(t, func(_ *testing.T, o *operator) {
		o.startGroup("a", "b", "c")
		o.add("d", "a")
		o.add("e", "b")
		o.crash("a", "b")
	})
}

func TestOperatorRemovesTheLeader(t *testing.T) {
	operate(t, func(t *testing.T, o *operator) {
		o.startGroup("a", "b", "c", "d")
		require.NoError(t, o.nodes["a"].TransferLeadership(o.ctx, "d"))
		require.NoError(t, removeVoter(o.ctx, o.nodes["a"].Node, "d"))
		o.stop("d")
		o.crash("b")
	})
}

func TestOperatorReplacesAMachine(t *testing.T) {
	operate(t, func(t *testing.T, o *operator) {
		o.startGroup("a", "b", "c")
		o.crash("c")
		require.NoError(t, removeVoter(o.ctx, o.nodes["a"].Node, "c"))
		o.add("d", "b")
		o.crash("a")
	})
}

func TestOperatorReplacesEveryDisk(t *testing.T) {
	operate(t, func(_ *testing.T, o *operator) {
		config := o.startGroup("a", "b", "c")
		for _, name := range config.Voters {
			o.crash(name)
			o.emptyDirectory(name)
			o.write(2)
			o.start(name, config)
			o.waitReady(name)
		}
	})
}

func TestOperatorRollsOutAVersion(t *testing.T) {
	operate(t, func(t *testing.T, o *operator) {
		config := o.startGroup("a", "b", "c")
		for _, name := range config.Voters {
			o.stop(name)
			began := o.Elapsed()
			o.write(2)
			require.Less(t, o.Elapsed()-began, raft.DefaultElection/2, "no write waits for an election timeout")
			o.start(name, config)
			o.waitReady(name)
		}
	})
}

func TestOperatorRestoresABackup(t *testing.T) {
	operate(t, func(t *testing.T, o *operator) {
		config := o.startGroup("a", "b", "c")
		path, inBackup := filepath.Join(o.root, "backup"), o.written
		require.NoError(t, writeBackup(o.ctx, o.nodes["b"].Node, path))
		o.write(5)
		o.stop("a", "b", "c")
		for _, name := range config.Voters {
			o.emptyDirectory(name)
			backup, err := os.Open(path)
			require.NoError(t, err)
			o.start(name, raft.Config{Voters: config.Voters, Backup: backup})
			require.NoError(t, backup.Close())
		}
		o.written = inBackup
		o.waitReady("a", "b", "c")
		o.crash("a")
		o.start("a", config)
	})
}

func TestOperatorRecoversFromALostMajority(t *testing.T) {
	operate(t, func(t *testing.T, o *operator) {
		config := o.startGroup("a", "b", "c", "d", "e")
		o.crash("a") // it misses the last commands
		o.write(2)
		o.check()
		o.crash("c", "d", "e")
		time.Sleep(10 * time.Second)
		require.Contains(t, o.nodes["b"].Status().NoLeaderReason, "use Recover")
		o.stop("b")

		a, err := wal.Verify(o.dir("a"))
		require.NoError(t, err)
		b, err := wal.Verify(o.dir("b"))
		require.NoError(t, err)
		require.Positive(t, a.LastTerm)
		require.GreaterOrEqual(t, b.LastTerm, a.LastTerm)
		require.Greater(t, b.Last, a.Last)
		last, err := recoverNode(o.dir("b"), "b")
		require.NoError(t, err)
		require.Equal(t, b.Last, last)
		o.start("b", config)
		o.waitReady("b")
		o.emptyDirectory("a")
		o.add("a", "b")
		o.add("f", "b")
		o.crash("b")
		o.write(25)
		o.start("b", config)
	})
}

func TestOperatorPromotesReplicas(t *testing.T) {
	operate(t, func(t *testing.T, o *operator) {
		for _, name := range []string{"a", "b", "c"} {
			o.start(name, raft.Config{Voters: []string{"a"}, Learners: []string{"b", "c"}})
		}
		o.write(13)
		require.ErrorContains(t, promoteReplica(o.ctx, o.nodes["a"].Node, "typo"), "not among the replicas")
		require.NoError(t, promoteReplica(o.ctx, o.nodes["a"].Node, "b"))
		o.write(3)
		o.check()
		time.Sleep(time.Second)

		o.crash("a", "c")
		replicated := o.written
		o.write(2)
		require.Equal(t, map[string]uint64{"a": 2, "c": 2}, replicaLag(o.nodes["b"].Node))
		time.Sleep(time.Second)
		o.crash("b")
		_, err := recoverNode(o.dir("c"), "c")
		require.NoError(t, err)
		o.written = replicated
		o.start("c", raft.Config{})
		o.emptyDirectory("a")
		o.start("a", raft.Config{})
		require.NoError(t, addLearner(o.ctx, o.nodes["c"].Node, "a"))
	})
}

func TestOperatorPageShowsTheTestedCode(t *testing.T) {
	page, err := os.ReadFile("../docs/raft-operations.md")
	require.NoError(t, err)
	source, err := os.ReadFile("operations_steps_test.go")
	require.NoError(t, err)
	for _, block := range strings.Split(string(page), "```go\n")[1:] {
		code, _, _ := strings.Cut(block, "```")
		require.Contains(t, string(source), code)
	}
}
