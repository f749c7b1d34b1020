package table_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/machinehooks"
	"github.com/parley-go/parley/internal/tableleaf"
	"github.com/parley-go/parley/internal/wait"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/table"
	"github.com/parley-go/parley/transport/sim"
)

var (
	names = []string{"a", "b", "c"}
	quiet = slog.New(slog.DiscardHandler)
)

// A cluster is three simulated nodes. Only one goroutine starts and stops them.
type cluster struct {
	world    *sim.World
	faults   sim.Faults
	nodes    [3]atomic.Pointer[node]
	storages [3]raft.Storage
	log      commandLog
	leaves   *rand.Rand    // draws the size of the leaves for each start of a node
	stepped  chan struct{} // a node has applied a claim, or a step of a build or a drop

	program, previous program // of the last two deploys
}

// A node is one start of a program.
type node struct {
	raft    *raft.Node
	db      *table.DB
	program program
	indexes indexes
	atLeast atomic.Uint64 // a read through Local sees the log up to this index
}

func startCluster(w *sim.World, faults sim.Faults) *cluster {
	c := &cluster{world: w, faults: faults, log: commandLog{commands: map[uint64]loggedCommand{}}, stepped: make(chan struct{})}
	c.leaves = w.Rand("leaves")
	c.program = drawProgram(w.Rand("first program"))
	for i, name := range names {
		c.storages[i] = raft.NewMemoryStorage()
		c.start(i, w.Join(name), c.program)
	}
	return c
}

func (c *cluster) start(i int, transport *sim.Transport, p program) {
	n := &node{db: table.New(table.Config{}), program: p}
	n.indexes = p.declare(n.db)
	n.atLeast.Store(c.log.committed.Load()) // Local waits until the node has caught up once
	machine := n.db.StateMachine()
	tableleaf.SetBytes(machine, tableleaf.Sizes[c.leaves.IntN(len(tableleaf.Sizes))])
	var err error
	n.raft, err = raft.Start(raft.Config{
		Transport: transport, Storage: c.storages[i], Voters: names, Logger: quiet, SnapshotEntries: 150, KeepEntries: 10,
		StateMachine: tap{machine, machinehooks.CompanionOf(machine), c, n},
	})
	require.NoError(c.world.T(), err)
	c.nodes[i].Store(n)
}

func (c *cluster) any(r *rand.Rand) *node { return c.nodes[r.IntN(3)].Load() }

// isUncertain reports whether a write that has just ended with err may be applied. A restarted leader drops the duplicate
// of a call that it has committed before. The session then tries again, unless its node or its context ends.
func (c *cluster) isUncertain(began time.Time, err error) bool {
	wasCutShort := errors.Is(err, raft.ErrClosed) || errors.Is(err, context.DeadlineExceeded)
	mayBeDuplicated := c.faults.Duplicate > 0 && time.Since(began) > 0
	return errors.Is(err, raft.ErrUncertain) || wasCutShort && mayBeDuplicated
}

func (c *cluster) restart(i int, p program, pause time.Duration) {
	c.world.Crash(names[i])
	_ = c.nodes[i].Load().raft.Close()
	time.Sleep(pause)
	c.start(i, c.world.Restart(names[i], nil), p)
}

func (c *cluster) close() {
	for i := range c.nodes {
		_ = c.nodes[i].Load().raft.Close()
	}
}

// deploy gives a new program or the previous one to some nodes or all. It does not wait for their indexes.
func (c *cluster) deploy(r *rand.Rand) {
	if r.IntN(3) > 0 {
		c.previous = drawProgram(r)
	}
	c.program, c.previous = c.previous, c.program
	if r.IntN(2) == 0 { // so that calls come between the steps of a build or a drop
		c.setDelay(sim.Uniform(5*time.Millisecond, time.Duration(10+r.IntN(50))*time.Millisecond))
		defer c.setDelay(nil)
	}
	for _, i := range r.Perm(3)[:min(1+r.IntN(6), 3)] {
		c.restart(i, c.program, 0)
		time.Sleep(time.Duration(r.IntN(1000)) * time.Millisecond)
		if r.IntN(3) == 0 {
			ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
			_ = c.any(r).raft.Snapshot(ctx) // it may have half an index
			cancel()
		}
	}
}

// setDelay sets that of all links. nil is the default.
func (c *cluster) setDelay(delay sim.Delay) {
	faults := c.faults
	faults.Delay = delay
	for i, name := range names {
		next := names[(i+1)%3]
		c.world.Link(name, next).Set(faults)
		c.world.Link(next, name).Set(faults)
	}
}

// A tap passes all calls on to the state machine of a DB, and copies the commands to the log of the cluster.
type tap struct {
	raft.StateMachine
	machinehooks.Companion
	cluster *cluster
	node    *node
}

func (t tap) Apply(commands []raft.Command) error {
	last := commands[len(commands)-1].Index
	t.cluster.log.add(commands) // before a reader can see them
	if err := t.StateMachine.Apply(commands); err != nil {
		return err
	}
	t.node.atLeast.Store(max(t.node.atLeast.Load(), last))
	for _, c := range commands {
		if !t.cluster.log.noteResult(c) {
			t.cluster.world.T().Errorf("two nodes have different results for the command %d", c.Index)
		}
		if hasFormat2(c) {
			wait.Wake(t.cluster.stepped)
		}
	}
	return nil
}

func hasFormat2(c raft.Command) bool { return c.Data[len("\x02\xf7T")] == 2 }

// A commandLog has each command that any node has begun to apply.
type commandLog struct {
	committed atomic.Uint64 // the highest index among them
	clock     atomic.Int64  // orders them with the calls of a history

	mu       sync.Mutex
	commands map[uint64]loggedCommand
}

type loggedCommand struct {
	raft.Command
	at int64 // on the clock
}

func (l *commandLog) add(commands []raft.Command) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range commands {
		if _, known := l.commands[c.Index]; !known {
			l.commands[c.Index] = loggedCommand{raft.Command{Index: c.Index, Data: bytes.Clone(c.Data)}, l.clock.Add(1)}
			l.committed.Store(c.Index)
		}
	}
}

// noteResult reports whether the command has had no other result before.
func (l *commandLog) noteResult(c raft.Command) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	logged := l.commands[c.Index]
	agrees := logged.Result == nil || bytes.Equal(logged.Result, c.Result)
	logged.Result = c.Result
	l.commands[c.Index] = logged
	return agrees
}

func (l *commandLog) inOrder() (commands []loggedCommand) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, index := range slices.Sorted(maps.Keys(l.commands)) {
		commands = append(commands, l.commands[index])
	}
	return commands
}
