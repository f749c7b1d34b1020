package replicate_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/crdt/replicate"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

type set = *crdt.ORSet[string]

// A cluster is a simulated network with the peers a, b and c, which a test starts as it needs them.
type cluster[S crdt.State[S]] struct {
	*sim.World
	*require.Assertions
	ctx      context.Context
	newValue func(string) S
	config   replicate.Config // for the next start
	disks    map[string]raft.Storage
	nodes    map[string]*replicate.Store[S]
}

func runCluster[S crdt.State[S]](t *testing.T, network sim.Config, newValue func(string) S, test func(*cluster[S])) {
	network.MaxMessage, network.Limit = 128<<10, 200*time.Hour
	sim.Run(t, network, func(w *sim.World) {
		c := &cluster[S]{
			World: w, Assertions: require.New(w.T()), ctx: w.T().Context(), newValue: newValue,
			config: replicate.Config{Service: "test", Peers: []string{"a", "b", "c"}, Logger: slog.New(slog.DiscardHandler)},
			disks:  map[string]raft.Storage{}, nodes: map[string]*replicate.Store[S]{},
		}
		defer func() {
			for _, node := range c.nodes {
				node.Close()
			}
		}()
		test(c)
	})
}

func (c *cluster[S]) start(names ...string) {
	for _, name := range names {
		config := c.config
		if config.Storage = c.disks[name]; c.nodes[name] == nil {
			config.Transport = c.Join(name)
		} else {
			config.Transport = c.Restart(name, nil)
		}
		node, err := replicate.Start(c.newValue, config)
		c.NoError(err)
		c.nodes[name] = node
		c.Wait()
	}
}

func (c *cluster[S]) crash(name string) {
	c.Crash(name)
	c.nodes[name].Close()
}

func (c *cluster[S]) endNetworkFaults() {
	c.Heal()
	for _, from := range c.config.Peers {
		for _, to := range c.config.Peers {
			if from != to {
				c.Link(from, to).Set(sim.Faults{})
			}
		}
	}
}

func (c *cluster[S]) within(d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(c.ctx, d)
	c.T().Cleanup(cancel)
	return ctx
}

func (c *cluster[S]) sleep(d time.Duration) {
	time.Sleep(d)
	c.Wait()
}

func (c *cluster[S]) encodings(node string) map[string]string {
	all := map[string]string{}
	for name := range c.nodes[node].Names() {
		c.NoError(c.nodes[node].View(c.ctx, name, func(s S) { all[name] = string(must(s.MarshalBinary())) }))
	}
	return all
}

func (c *cluster[S]) requireEqualBytes(first string, others ...string) {
	for _, other := range others {
		c.Equal(c.encodings(first), c.encodings(other), "%s and %s", first, other)
	}
}

type sets struct{ *cluster[set] }

func runSets(t *testing.T, test func(c sets)) {
	runCluster(t, sim.Config{}, crdt.NewORSet[string], func(c *cluster[set]) { test(sets{c}) })
}

func adding(elements ...string) func(set) { return func(s set) { s.Add(elements...) } }

func (c sets) add(node, name string, elements ...string) {
	c.NoError(c.nodes[node].Update(c.ctx, name, adding(elements...)))
}

func (c sets) remove(node, name, element string) {
	c.NoError(c.nodes[node].Update(c.ctx, name, func(s set) { s.Remove(element) }))
}

func (c sets) elements(node, name string) (elements []string) {
	c.NoError(c.nodes[node].View(c.ctx, name, func(s set) { elements = slices.Sorted(s.All()) }))
	return elements
}

func (c sets) requireMissing(node, name string) {
	c.ErrorIs(c.nodes[node].View(c.ctx, name, func(set) {}), replicate.ErrNotFound)
}

// kilobytes returns n sorted elements of 1,000 bytes.
func kilobytes(n int) (elements []string) {
	for i := range n {
		elements = append(elements, fmt.Sprintf("%05d", i)+strings.Repeat("x", 995))
	}
	return elements
}

type slowLoad struct {
	raft.Storage
	delay time.Duration
}

func (s slowLoad) Load() (raft.State, error) {
	time.Sleep(s.delay)
	return s.Storage.Load()
}
