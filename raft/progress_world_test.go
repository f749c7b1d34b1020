package raft_test

import (
	"context"
	"encoding/binary"
	"io"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

// A delay is the time that one kind of work takes on a node. A test can make the work hang.
type delay struct {
	ctx   context.Context // ends with the node
	takes time.Duration
	hangs atomic.Bool
}

func (d *delay) wait() {
	for pause := d.takes; (pause > 0 || d.hangs.Load()) && d.ctx.Err() == nil; pause = 0 {
		if pause == 0 {
			pause = 97 * time.Millisecond
		}
		select {
		case <-time.After(pause):
		case <-d.ctx.Done():
		}
	}
}

// A slowNode is a node with its Storage and its StateMachine. The state is the number of commands.
type slowNode struct {
	*raft.MemoryStorage
	node                 *raft.Node
	save, apply, restore delay
	size                 int // of a snapshot
	count                atomic.Uint64
}

func (s *slowNode) Save(b raft.Batch) error {
	s.save.wait()
	if err := s.save.ctx.Err(); err != nil {
		return err // a crash loses the batch
	}
	return s.MemoryStorage.Save(b)
}

func (s *slowNode) Apply(commands []raft.Command) error {
	s.apply.wait()
	for i := range commands {
		commands[i].Result = binary.BigEndian.AppendUint64(nil, s.count.Add(1))
	}
	return nil
}

func (s *slowNode) Snapshot() (func(io.Writer) error, error) {
	state := make([]byte, 8+s.size)
	binary.BigEndian.PutUint64(state, s.count.Load())
	return func(w io.Writer) error { _, err := w.Write(state); return err }, nil
}

func (s *slowNode) Restore(r io.Reader) error {
	s.restore.wait()
	var count uint64
	err := binary.Read(r, binary.BigEndian, &count)
	s.count.Store(count)
	return err
}

func (s *slowNode) Query(context.Context, []byte) ([]byte, error) {
	s.apply.wait()
	return binary.BigEndian.AppendUint64(nil, s.count.Load()), nil
}

// A loadedGroup is a group of slow nodes with a client that never pauses.
type loadedGroup struct {
	*sim.World
	t         *testing.T
	ctx       context.Context
	config    raft.Config
	configure func(name string, s *slowNode)
	nodes     map[string]*slowNode // that are running
	disks     map[string]*raft.MemoryStorage
	client    *raft.Client
	callers   sync.WaitGroup

	acknowledged atomic.Uint64 // the highest result
	mu           sync.Mutex
	failures     []failedCall
}

type failedCall struct {
	began time.Duration
	err   error
}

func runLoaded(t *testing.T, network sim.Config, f func(t *testing.T, g *loadedGroup)) {
	t.Helper()
	sim.Run(t, network, func(w *sim.World) {
		ctx, cancel := context.WithCancel(context.Background())
		g := &loadedGroup{
			World: w, t: w.T(), ctx: ctx, config: raft.Config{Voters: abc, Election: raft.DefaultElection},
			configure: func(string, *slowNode) {}, nodes: map[string]*slowNode{}, disks: map[string]*raft.MemoryStorage{},
		}
		defer func() {
			cancel()
			g.callers.Wait()
			for _, name := range g.running() {
				if g.t.Failed() {
					g.t.Logf("%+v, fetched %d", g.nodes[name].node.Status(), g.nodes[name].node.Stats().Fetched)
				}
				g.crash(name)
			}
		}()
		f(g.t, g)
	})
}

func (g *loadedGroup) running() []string { return slices.Sorted(maps.Keys(g.nodes)) }

func (g *loadedGroup) within(d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(g.ctx, d)
	g.t.Cleanup(cancel)
	return ctx
}

// startGroup starts the members and the client, and waits until all are ready.
func (g *loadedGroup) startGroup() {
	members := slices.Concat(g.config.Voters, g.config.Learners)
	for _, name := range members {
		g.start(name)
	}
	g.config.Voters, g.config.Learners = nil, nil
	for _, name := range members {
		require.NoError(g.t, g.nodes[name].node.Ready(g.within(5*time.Minute)))
	}
	var err error
	g.client, err = raft.Connect(g.Join("client"), members...)
	require.NoError(g.t, err)
}

func (g *loadedGroup) start(name string) *slowNode {
	var t *sim.Transport
	if g.disks[name] == nil {
		t, g.disks[name] = g.Join(name), raft.NewMemoryStorage()
	} else {
		t = g.Restart(name, nil)
	}
	s := &slowNode{MemoryStorage: g.disks[name]}
	s.save.ctx, s.apply.ctx, s.restore.ctx = t.Context(), t.Context(), t.Context()
	g.configure(name, s)
	config := g.config
	config.Transport, config.Storage, config.StateMachine = t, s, s
	var err error
	s.node, err = raft.Start(config)
	require.NoError(g.t, err)
	g.nodes[name] = s
	return s
}

func (g *loadedGroup) crash(name string) {
	g.Crash(name)
	require.NoError(g.t, g.nodes[name].node.Close())
	delete(g.nodes, name)
}

func (g *loadedGroup) shutDown(name string) {
	require.NoError(g.t, g.nodes[name].node.Shutdown(g.within(20*g.config.Election)))
	g.crash(name)
}

// leader returns the leader of the latest term.
func (g *loadedGroup) leader() (leader string) {
	g.eventually(time.Minute, "there is a leader", func() bool {
		term := uint64(0)
		for name, s := range g.nodes {
			if status := s.node.Status(); status.Role == raft.Leader && status.Term > term {
				leader, term = name, status.Term
			}
		}
		return leader != ""
	})
	return leader
}

func (g *loadedGroup) follower() string {
	leader := g.leader()
	return slices.DeleteFunc(g.running(), func(name string) bool { return name == leader })[0]
}

func (g *loadedGroup) eventually(limit time.Duration, what string, done func() bool) {
	g.t.Helper()
	for end := g.Elapsed() + limit; !done(); time.Sleep(103 * time.Millisecond) {
		require.Less(g.t, g.Elapsed(), end, "not within %v: %s", limit, what)
	}
}

// repeat starts a call at each interval, whether or not the earlier ones have returned. The result of
// a call is a number of commands, which must include all that were acknowledged before.
func (g *loadedGroup) repeat(interval time.Duration, size int, call func(context.Context, []byte) ([]byte, error)) {
	data := make([]byte, size)
	once := func() {
		began, before := g.Elapsed(), g.acknowledged.Load()
		result, err := call(g.ctx, data)
		g.mu.Lock()
		defer g.mu.Unlock()
		if err != nil {
			g.failures = append(g.failures, failedCall{began, err})
			return
		}
		count := binary.BigEndian.Uint64(result)
		if count < before {
			g.t.Errorf("a call saw %d commands after %d were acknowledged", count, before)
		}
		g.acknowledged.Store(max(count, g.acknowledged.Load()))
	}
	g.callers.Go(func() {
		for ; g.ctx.Err() == nil; time.Sleep(interval) {
			g.callers.Go(once)
		}
	})
}

func (g *loadedGroup) requireNoFailureSince(began time.Duration) {
	g.t.Helper()
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, f := range g.failures {
		require.Less(g.t, f.began, began, "a call has failed: %v", f.err)
	}
}

// requireWrites waits until another command is acknowledged.
func (g *loadedGroup) requireWrites(limit time.Duration) {
	g.t.Helper()
	ctx := g.within(limit)
	for {
		_, err := g.client.Propose(ctx, nil)
		if err == nil {
			return
		}
		require.NoError(g.t, ctx.Err(), "no write within %v: %v", limit, err)
	}
}

// keepsUp reports whether a linearizable read on a node takes at most three election timeouts.
func (g *loadedGroup) keepsUp(name string) bool {
	s, before := g.nodes[name], g.acknowledged.Load()
	if s.node.Barrier(g.within(3*g.config.Election)) != nil {
		return false
	}
	require.GreaterOrEqual(g.t, s.count.Load(), before, name)
	return true
}
