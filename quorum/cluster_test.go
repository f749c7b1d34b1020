package quorum_test

import (
	"cmp"
	"context"
	"fmt"
	"runtime/debug"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/ring"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/mem"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // the heap is small, so the default would collect all the time
	goleak.VerifyTestMain(m)
}

// A cluster is a number of stores on an in-process network. Tests use it in a synctest
// bubble.
type cluster struct {
	t          testing.TB
	network    *mem.Network
	ring       *ring.Ring
	config     quorum.Config // of every node; start adds Transport, Ring and Storage
	stores     map[string]*quorum.Store
	storages   map[string]quorum.Storage
	transports map[string]transport.Transport
	// wrap, if set, wraps the Transport of every node that starts.
	wrap func(transport.Transport) transport.Transport
}

// newCluster returns a cluster without running nodes. Unless config says otherwise,
// calls have no practical time limit, and only reads and restarts cause repairs.
func newCluster(t testing.TB, config quorum.Config, names ...string) *cluster {
	t.Helper()
	config.Timeout = cmp.Or(config.Timeout, time.Hour)
	config.RepairInterval = cmp.Or(config.RepairInterval, time.Hour)
	c := &cluster{
		t: t, network: mem.NewNetwork(), config: config,
		stores: map[string]*quorum.Store{}, storages: map[string]quorum.Storage{}, transports: map[string]transport.Transport{},
	}
	nodes := make([]ring.Node, len(names))
	for i, name := range names {
		nodes[i] = ring.Node{Name: name}
	}
	var err error
	c.ring, err = ring.New(ring.Config{}, nodes...)
	require.NoError(t, err)
	return c
}

// startAll starts nodes and waits until they are ready and know each other. With
// W=3, a node can be ready earlier, and writes fail until all nodes know each other.
func (c *cluster) startAll(names ...string) *cluster {
	c.t.Helper()
	for _, name := range names {
		c.start(name)
	}
	for _, name := range names {
		require.NoError(c.t, c.stores[name].Ready(c.t.Context()))
	}
	eventually(c.t, "the nodes know each other", func() bool {
		return !slices.ContainsFunc(names, func(name string) bool {
			return slices.ContainsFunc(c.stores[name].Status().Peers, func(p quorum.PeerStatus) bool {
				return !p.KnowsIncarnation && slices.Contains(names, p.Node)
			})
		})
	})
	if _, inBubble := c.t.(*testing.T); inBubble {
		time.Sleep(3 * time.Second) // the last retry of the start must not repair what a test prepares
		synctest.Wait()
	}
	return c
}

// start starts a node with the data that it had, if any.
func (c *cluster) start(name string) *quorum.Store {
	c.t.Helper()
	var err error
	c.transports[name], err = c.network.Join(name)
	require.NoError(c.t, err)
	if c.storages[name] == nil {
		c.storages[name] = quorum.NewMemory()
	}
	config := c.config
	config.Transport, config.Ring = c.transports[name], c.ring
	if c.wrap != nil {
		config.Transport = c.wrap(config.Transport)
	}
	config.Storage = cmp.Or(config.Storage, c.storages[name])
	c.stores[name], err = quorum.Start(config)
	require.NoError(c.t, err)
	c.t.Cleanup(func() { c.stop(name) })
	return c.stores[name]
}

// stop stops a node and keeps its data.
func (c *cluster) stop(name string) {
	if s := c.stores[name]; s != nil {
		_ = s.Close()
		_ = c.transports[name].Close()
		delete(c.stores, name)
	}
}

// stopAndWipe stops a node and deletes its data.
func (c *cluster) stopAndWipe(name string) {
	c.stop(name)
	delete(c.storages, name)
}

func (c *cluster) put(node, key, value string) quorum.Version {
	c.t.Helper()
	v, err := c.stores[node].Put(c.t.Context(), key, []byte(value), quorum.Version{})
	require.NoError(c.t, err, "put %s=%s at %s", key, value, node)
	return v
}

func (c *cluster) get(node, key string, read ...quorum.Read) string {
	c.t.Helper()
	v, err := c.stores[node].Get(c.t.Context(), key, read...)
	require.NoError(c.t, err, "get %s at %s", key, node)
	value, ok := v.Newest()
	if !ok {
		return "(none)"
	}
	return string(value)
}

// eventually waits until a condition is true, for at most 20 seconds.
func eventually(t testing.TB, what string, condition func() bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for !condition() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			t.Fatalf("did not happen: %s", what)
		}
	}
}

func key(i int) string { return fmt.Sprintf("key-%d", i) }
