package behaviour

// This file has the families about the readiness of crdt/replicate. They call SetPeers themselves
// instead of following gossip, so that they can choose when each list arrives.

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/crdt/replicate"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

const (
	readinessLimit = 30 * time.Second      // for which a situation watches a node
	readinessStep  = 50 * time.Millisecond // the resolution of the measured times
)

type counterStore = replicate.Store[*crdt.GCounter]

// counterStores are the nodes of one situation.
type counterStores struct {
	*situation
	world *sim.World
	nodes map[string]*counterStore
}

// readinessSituations runs a family on a network without faults.
func readinessSituations(t *testing.T, family string, seeds int, run func(*counterStores)) {
	simulatedSituations(t, family, seeds, func(t *testing.T, s *situation) {
		delay := mostly(s, time.Millisecond, s.span(2*time.Millisecond, 150*time.Millisecond))
		s.say("links take %v", delay)
		config := sim.Config{Seed: s.Inner, Faults: sim.Faults{Delay: sim.Constant(delay)}}
		sim.Run(t, config, func(w *sim.World) {
			c := &counterStores{situation: s, world: w, nodes: map[string]*counterStore{}}
			run(c)
			for _, node := range c.nodes {
				_ = node.Close() // a node that is cut off, or the last one, has no peer for its updates
			}
		})
	})
}

// start starts a node, or restarts it if it runs.
func (c *counterStores) start(name string, config replicate.Config) {
	config.Service = "counts"
	if old := c.nodes[name]; old != nil {
		require.NoError(c.world.T(), old.Close())
		c.world.Crash(name)
		config.Transport = c.world.Restart(name, nil)
	} else {
		config.Transport = c.world.Join(name)
	}
	c.nodes[name] = started(replicate.Start(crdt.NewGCounter, config))
}

// startFromDisk starts a node whose Storage has a value from an earlier run, under the node's name.
func (c *counterStores) startFromDisk(name string, peers []string) {
	disk := raft.NewMemoryStorage()
	c.start(name, replicate.Config{Storage: disk})
	c.update(name, name)
	c.start(name, replicate.Config{Storage: disk, Peers: peers})
}

func (c *counterStores) update(node, value string) {
	err := c.nodes[node].Update(context.Background(), value, func(n *crdt.GCounter) { n.Add(1) })
	require.NoError(c.world.T(), err)
}

// setPeers gives the same list to several nodes.
func (c *counterStores) setPeers(nodes, list []string) {
	for _, name := range nodes {
		require.NoError(c.world.T(), c.nodes[name].SetPeers(list))
	}
}

// has reports whether a node has all the values.
func (c *counterStores) has(node string, values []string) bool {
	names := slices.Collect(c.nodes[node].Names())
	return !slices.ContainsFunc(values, func(value string) bool { return !slices.Contains(names, value) })
}

// awaitReady measures the time until the nodes are ready with the values. It also counts the nodes
// that are ready without them.
func (c *counterStores) awaitReady(nodes, values []string) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), readinessLimit)
	defer cancel()
	var watchers sync.WaitGroup
	for _, name := range nodes {
		isWrong := func() bool { return c.nodes[name].Ready(ctx) == nil && !c.has(name, values) }
		watchers.Go(func() {
			if !isWrong() {
				return
			}
			c.cost("ready_wrongly", 1)
			for ctx.Err() == nil && isWrong() {
				time.Sleep(readinessStep)
			}
		})
	}
	watchers.Wait()
	c.cost("ready_ms", ms(time.Since(began).Truncate(readinessStep)))
}

// measureUnready measures for how long any of the nodes is not ready.
func (c *counterStores) measureUnready(measure string, nodes []string, length time.Duration) {
	isUnready := func(name string) bool { return !c.nodes[name].Status().Ready }
	for range length / readinessStep {
		time.Sleep(readinessStep)
		if slices.ContainsFunc(nodes, isUnready) {
			c.cost(measure, ms(readinessStep))
		}
	}
}

// drawConfigPeers draws the Config.Peers of nodes that get their list from SetPeers.
func (c *counterStores) drawConfigPeers() func(node string) []string {
	if c.chance(0.25) {
		c.say("Config.Peers is empty")
		return func(string) []string { return nil }
	}
	c.say("Config.Peers has only the node")
	return func(node string) []string { return []string{node} }
}

// drawFirstListDelay draws the time from the start of a node to its first call of SetPeers.
func (c *counterStores) drawFirstListDelay() time.Duration {
	if c.chance(0.5) {
		delay := c.span(time.Millisecond, 4*time.Second)
		c.say("the first list comes early, after %v", delay)
		return delay
	}
	delay := c.span(5*time.Second, time.Minute)
	c.say("the first list comes late, after %v", delay)
	return delay
}

func numberedNames(prefix string, n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprint(prefix, i))
	}
	return names
}

// Nodes join a running cluster, or return to it. They must not be ready before they have its data.
func TestReplicateJoin(t *testing.T) {
	readinessSituations(t, "crdt/replicate/join", 300, func(c *counterStores) {
		old := numberedNames("old", c.between(1, 3))
		joining := numberedNames("new", c.between(1, 3))
		all := slices.Concat(old, joining)
		past := pick(c.situation, "are empty", "are empty", "have old disks", "have old disks", "update first")
		c.say("%d nodes that %s join %d", len(joining), past, len(old))
		configPeers := c.drawConfigPeers()
		delay := c.drawFirstListDelay()
		obstacle := pick(c.situation, "none", "none", "silent peers", "another cluster", "incomplete list")
		length := c.span(100*time.Millisecond, 20*time.Second)
		c.say("obstacle: %s", describeObstacle(obstacle, length))

		oldConfig := replicate.Config{Peers: old}
		if obstacle == "another cluster" {
			oldConfig.Cluster = "other"
		}
		for _, name := range old {
			c.start(name, oldConfig)
		}
		c.setPeers(old, old)
		c.update(old[0], "data")
		time.Sleep(10 * time.Second)
		for _, name := range joining {
			if past == "have old disks" {
				c.startFromDisk(name, configPeers(name))
			} else {
				c.start(name, replicate.Config{Peers: configPeers(name)})
			}
			if past == "update first" {
				c.update(name, name)
			}
		}
		time.Sleep(delay)

		var later sync.WaitGroup
		defer later.Wait()
		firstList := all
		switch obstacle {
		case "silent peers":
			c.world.Partition(old, joining)
			later.Go(func() {
				time.Sleep(length)
				c.world.Heal()
			})
		case "incomplete list":
			firstList = joining
			later.Go(func() {
				time.Sleep(length)
				c.setPeers(joining, all)
			})
		}
		c.setPeers(old, all)
		c.setPeers(joining, firstList)
		c.awaitReady(joining, []string{"data"})
	})
}

func describeObstacle(obstacle string, length time.Duration) string {
	switch {
	case obstacle == "none" || obstacle == "another cluster":
		return obstacle
	case length < 5*time.Second:
		return fmt.Sprintf("%s for a short time, %v", obstacle, length)
	}
	return fmt.Sprintf("%s for a long time, %v", obstacle, length)
}

// All nodes start together, for the first time or from their disks.
func TestReplicateStart(t *testing.T) {
	readinessSituations(t, "crdt/replicate/start", 80, func(c *counterStores) {
		nodes := numberedNames("n", c.size(2, 8))
		isRestart := c.chance(0.6)
		var values []string
		if isRestart {
			c.say("%d nodes restart from their disks", len(nodes))
			values = nodes
		} else {
			c.say("%d nodes start an empty cluster", len(nodes))
		}
		configPeers := func(string) []string { return nodes }
		var delay time.Duration
		if c.chance(0.25) {
			c.say("Config.Peers has all nodes")
		} else {
			configPeers = c.drawConfigPeers()
			delay = c.drawFirstListDelay()
		}

		for _, name := range nodes {
			if isRestart {
				c.startFromDisk(name, configPeers(name))
			} else {
				c.start(name, replicate.Config{Peers: configPeers(name)})
			}
		}
		time.Sleep(delay)
		c.setPeers(nodes, nodes)
		c.awaitReady(nodes, values)
	})
}

// A cluster that is serving gets a new peer. Its nodes should stay ready, also if that peer fails.
func TestReplicateGrow(t *testing.T) {
	readinessSituations(t, "crdt/replicate/grow", 160, func(c *counterStores) {
		old := numberedNames("old", pick(c.situation, 1, 1, 2, 5))
		all := append(slices.Clone(old), "new")
		content := pick(c.situation, "is empty", "has updates", "has loaded its data")
		newPeer := pick(c.situation, "healthy", "silent", "down")
		hasCalledSetPeers := c.chance(0.5)
		c.say("a cluster of %d that %s gets a peer that is %s", len(old), content, newPeer)
		c.say("SetPeers was called before: %v", hasCalledSetPeers)

		for _, name := range old {
			if content == "has loaded its data" {
				c.startFromDisk(name, old)
			} else {
				c.start(name, replicate.Config{Peers: old})
			}
		}
		if hasCalledSetPeers {
			c.setPeers(old, old)
		}
		if content == "has updates" {
			c.update(old[0], old[0])
		}
		if len(old) == 1 {
			c.measureUnready("unready_alone_ms", old, time.Second)
		}
		time.Sleep(10 * time.Second)

		c.start("new", replicate.Config{})
		switch newPeer {
		case "silent":
			c.world.Partition(old, []string{"new"})
		case "down":
			require.NoError(c.world.T(), c.nodes["new"].Close())
		}
		c.setPeers(old, all)
		if newPeer == "healthy" {
			c.setPeers([]string{"new"}, all)
			c.awaitReady(all, slices.Collect(c.nodes[old[0]].Names()))
			return
		}
		c.measureUnready("unready_ms", old, 20*time.Second)
		c.setPeers(old, old)
		c.measureUnready("unready_after_ms", old, 5*time.Second)
	})
}

// New nodes list a running node whose Store has the data and starts late, or never.
func TestReplicateLateStore(t *testing.T) {
	readinessSituations(t, "crdt/replicate/late", 24, func(c *counterStores) {
		joining := numberedNames("new", c.between(2, 3))
		all := append(slices.Clone(joining), "old")
		config := replicate.Config{Storage: raft.NewMemoryStorage(), Service: "counts", Peers: all}
		c.start("old", config)
		c.update("old", "data")
		require.NoError(c.world.T(), c.nodes["old"].Close())
		c.world.Crash("old")
		config.Transport = c.world.Restart("old", nil)
		for _, name := range joining {
			c.start(name, replicate.Config{Peers: all})
		}
		if c.chance(0.3) {
			c.say("a listed node never runs the Store")
			c.awaitReady(joining, nil)
			return
		}
		delay := c.span(100*time.Millisecond, 10*time.Second)
		c.say("a listed node starts its Store after %v", delay)
		late := make(chan *counterStore, 1)
		time.AfterFunc(delay, func() { late <- started(replicate.Start(crdt.NewGCounter, config)) })
		c.awaitReady(joining, []string{"data"})
		c.nodes["old"] = <-late
	})
}
