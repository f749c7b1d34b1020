package regions

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pbft"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/tcp"
)

// A pbftGroup has four members and a client.
type pbftGroup struct {
	configs    map[string]pbft.Config
	transports map[string]*tcp.Transport
	nodes      map[string]*pbft.Node
	client     *pbft.Client
}

func (w *network) pbftGroup(config pbft.Config, machine func() raft.StateMachine) pbftGroup {
	g := pbftGroup{configs: map[string]pbft.Config{}, transports: map[string]*tcp.Transport{}, nodes: map[string]*pbft.Node{}}
	public, clientKey, _ := ed25519.GenerateKey(nil)
	config.Group = pbft.Group{Name: "g", Members: map[string]ed25519.PublicKey{}, Clients: map[string]ed25519.PublicKey{"client": public}}
	for _, name := range []string{"a", "b", "c", "d"} {
		config.Group.Members[name], config.Key, _ = ed25519.GenerateKey(nil)
		g.transports[name] = w.join(name)
		config.Transport = g.transports[name]
		config.Storage = raft.NewMemoryStorage()
		config.StateMachine = machine()
		g.configs[name] = config
	}
	for name, config := range g.configs {
		g.nodes[name] = must(pbft.Start(config))
		w.closeLater(g.nodes[name].Close)
	}
	for _, n := range g.nodes {
		w.setUp(n.Ready)
	}
	pause(5 * time.Second)
	g.client = must(pbft.Connect(w.join("client"), config.Group, clientKey))
	w.closeLater(g.client.Close)
	return g
}

func (g pbftGroup) primary() string { return g.nodes["a"].Status().Primary }

func (g pbftGroup) propose(size int) func(context.Context) error {
	return func(ctx context.Context) error { return errOf(g.client.Propose(ctx, make([]byte, size))) }
}

func noResult() raft.StateMachine { return fixedResult{} }

func (c *cell) watchedPBFTGroup(result []byte) pbftGroup {
	g := c.pbftGroup(pbft.Config{}, func() raft.StateMachine { return fixedResult{result} })
	for _, n := range g.nodes {
		before := n.Stats().ViewChanges
		c.watch(200*ms, func() {
			if s := n.Status(); s.Problem+s.Warning != "" {
				c.fault("alarm", s.Problem+s.Warning)
			}
			if changes := n.Stats().ViewChanges - before; changes > 0 {
				c.fault("elections", fmt.Sprint(changes))
			}
		})
	}
	return g
}

func pbftPropose(largeResult bool) func(*cell) operation {
	return func(c *cell) operation {
		var result []byte
		size := c.size
		if largeResult {
			result, size = c.body(0), 1
		}
		propose := c.watchedPBFTGroup(result).propose(size)
		return func(ctx context.Context, _ int) error { return propose(ctx) }
	}
}

func TestPBFTKeepsItsPrimaryBesideAnotherService(t *testing.T) {
	for _, size := range []int{100, 60_000} {
		onCell(t, hardestLink, fullMessage, func(c *cell) {
			g := c.watchedPBFTGroup(nil)
			c.setUp(g.propose(40_000))
			primary := g.transports[g.primary()]
			for name := range g.nodes {
				require.NoError(c.t, primary.Send(name, "other", c.body(0)))
			}
			c.setUp(g.propose(size))
		})
	}
}

func TestPBFTKeepsItsPrimaryWhileAllMembersPropose(t *testing.T) {
	for _, size := range []int{100, 20_000, 200_000} {
		onCell(t, hardestLink, size, func(c *cell) {
			interval := 10 * ms
			for _, n := range c.watchedPBFTGroup(nil).nodes {
				interval += 130 * ms
				c.watch(interval, func() {
					if _, err := n.Propose(c.ctx, c.body(0)); err != nil {
						c.fault("error", err.Error())
					}
				})
			}
			pause(10 * time.Second)
		})
	}
}

// The primary is cut off when the backups have prepared the batch, or shortly before or after that.
func TestPBFTChangesTheViewOnceWithALargeBatch(t *testing.T) {
	for _, after := range []time.Duration{0, 3400 * ms, 3650 * ms, 3900 * ms} {
		onNetwork(t, hardestLink, func(t *testing.T, w *network) {
			g := w.pbftGroup(pbft.Config{}, noResult)
			w.setUp(g.propose(1))
			primary := g.primary()
			delete(g.nodes, primary)
			before := map[string]uint64{}
			for name, n := range g.nodes {
				before[name] = n.Stats().ViewChanges
			}
			time.AfterFunc(after, func() { w.cutOff(primary) })
			require.NoError(t, within(10*time.Second, g.propose(pbft.MaxCommand)))
			for name, n := range g.nodes {
				require.LessOrEqual(t, n.Stats().ViewChanges-before[name], uint64(1))
			}
		})
	}
}

// pbftCatchUp restarts a member that has missed all commands. It gets a snapshot, or the decisions.
func pbftCatchUp(snapshot bool) func(*cell, int) func(context.Context) error {
	return func(c *cell, count int) func(context.Context) error {
		total := count * c.size
		var config pbft.Config
		if snapshot {
			config.CheckpointBytes = total / 2
		}
		g := c.pbftGroup(config, func() raft.StateMachine { return new(byteCounter) })
		require.NoError(c.t, g.nodes["d"].Close())
		for left := total; left > 0; left -= 300_000 {
			c.setUp(g.propose(min(left, 300_000)))
		}
		pause(10 * time.Second)
		return func(ctx context.Context) error {
			n := must(pbft.Start(g.configs["d"]))
			c.closeLater(n.Close)
			return n.Ready(ctx)
		}
	}
}

// The largest messages of another service take half of each link of the primary, so every second
// batch is late. That is within the promise, however long it lasts.
func TestPBFTKeepsItsPrimaryBesideALastingLoad(t *testing.T) {
	links, length := []link{{2 * ms, 10}}, time.Minute
	if *all {
		links, length = append(links, hardestLink), 5*time.Minute
	}
	for _, l := range links {
		onCell(t, l, fullMessage, func(c *cell) {
			g := c.watchedPBFTGroup(nil)
			c.setUp(g.propose(40_000))
			primary := g.primary()
			body := c.body(0)
			for began := time.Now(); time.Since(began) < length; {
				next := time.After(promisedLoad.transferTime(c.size + 2*40_000))
				for name := range g.nodes {
					if name != primary {
						require.NoError(c.t, g.transports[primary].Send(name, "other", body))
					}
				}
				c.setUp(g.propose(40_000))
				c.setUp(g.propose(40_000))
				<-next
			}
		})
	}
}
