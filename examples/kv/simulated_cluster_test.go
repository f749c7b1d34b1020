package main

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport/sim"
)

var simulatedNodes = []string{"a", "b", "c"}

// A simulatedCluster has three stores of -mode cp in virtual time. Its seed does not fix the
// election timeouts, so a failure may need several runs to recur.
type simulatedCluster struct {
	*sim.World
	dirs map[string]string

	mu    sync.Mutex
	nodes map[string]*commands // guarded by mu; crashed nodes too
}

func simulateCluster(t *testing.T, seed uint64, test func(*testing.T, *simulatedCluster)) {
	sim.Run(t, sim.Config{Seed: seed, Trace: 1}, func(w *sim.World) {
		c := &simulatedCluster{World: w, dirs: map[string]string{}, nodes: map[string]*commands{}}
		for _, name := range simulatedNodes {
			c.replaceDisk(name)
		}
		c.start(simulatedNodes...)
		defer c.kill(simulatedNodes...)
		c.waitReady()
		test(w.T(), c)
	})
}

func (c *simulatedCluster) replaceDisk(name string) { c.dirs[name] = c.T().TempDir() }

func (c *simulatedCluster) start(names ...string) {
	for _, name := range names {
		config := raftConfig{dir: c.dirs[name], heartbeat: 100 * time.Millisecond, election: time.Second, snapshot: 200}
		s, err := startRaftStore(c.Join(name), simulatedNodes, config, slog.New(slog.DiscardHandler))
		require.NoError(c.T(), err)
		c.mu.Lock()
		c.nodes[name] = newCommands(s, nil)
		c.mu.Unlock()
	}
}

func (c *simulatedCluster) kill(names ...string) {
	for _, name := range names {
		c.Crash(name)
		c.store(name).config.election = 0 // no time to transfer the leadership
		require.NoError(c.T(), c.store(name).close())
	}
}

func (c *simulatedCluster) restart(names ...string) {
	c.kill(names...)
	c.start(names...)
}

func (c *simulatedCluster) node(name string) *commands {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nodes[name]
}

func (c *simulatedCluster) store(name string) *raftStore { return c.node(name).store.(*raftStore) }

// roles returns the names of the leader and of its followers.
func (c *simulatedCluster) roles() (leader string, followers []string) {
	leader = c.store("a").node.Status().Leader
	for _, name := range simulatedNodes {
		if name != leader {
			followers = append(followers, name)
		}
	}
	return leader, followers
}

func (c *simulatedCluster) setLinks(f sim.Faults) {
	for i, from := range simulatedNodes {
		c.Link(from, simulatedNodes[(i+1)%3]).Set(f)
		c.Link(from, simulatedNodes[(i+2)%3]).Set(f)
	}
}

// waitReady waits until all nodes have a leader, and have caught up.
func (c *simulatedCluster) waitReady() {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	for _, name := range simulatedNodes {
		require.NoError(c.T(), c.store(name).waitReady(ctx))
		require.NoError(c.T(), c.store(name).node.Barrier(ctx))
	}
}

// send executes commands that are separated by semicolons, and returns the last reply as one line.
func (c *simulatedCluster) send(name, format string, args ...any) (reply string) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	node, client := c.node(name), &client{}
	for command := range strings.SplitSeq(fmt.Sprintf(format, args...), ";") {
		reply = executeAs(ctx, node, client, strings.Fields(command)...)
	}
	return strings.Join(strings.Fields(reply), " ")
}
