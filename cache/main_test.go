package cache_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/cache"
	"github.com/parley-go/parley/ring"
	"github.com/parley-go/parley/transport/sim"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A cluster is the nodes a, b and c in front of a source in which every key has the same number.
type cluster struct {
	*sim.World
	a, b, c        *cache.Cache
	key            string // owned by a, and next by b
	version, loads atomic.Int64
	afterRead      atomic.Pointer[func() error] // runs in Load
}

// loadTime is how long Load takes after it has read the source.
const loadTime = 100 * time.Millisecond

func runCluster(t *testing.T, config cache.Config, test func(t *testing.T, c *cluster)) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		c := &cluster{World: w, key: keyOfAThenB(t)}
		c.onLoad(func() error { return nil })
		config.Members = []string{"a", "b", "c"}
		if config.Load == nil && config.LoadWithTTL == nil {
			config.Load = c.load
		}
		var nodes []*cache.Cache
		for _, name := range config.Members {
			config.Transport = w.Join(name)
			node, err := cache.Start(config)
			require.NoError(w.T(), err)
			defer node.Close()
			nodes = append(nodes, node)
		}
		c.a, c.b, c.c = nodes[0], nodes[1], nodes[2]
		test(w.T(), c)
	})
}

func keyOfAThenB(t *testing.T) string {
	r, err := ring.New(ring.Config{}, ring.Node{Name: "a"}, ring.Node{Name: "b"}, ring.Node{Name: "c"})
	require.NoError(t, err)
	for i := 0; ; i++ {
		if key := fmt.Sprint(i); fmt.Sprint(r.Owners(nil, key, 2)) == "[a b]" {
			return key
		}
	}
}

func (c *cluster) onLoad(f func() error) { c.afterRead.Store(&f) }

func (c *cluster) load(context.Context, string) ([]byte, error) {
	c.loads.Add(1)
	value := fmt.Append(nil, c.version.Load())
	time.Sleep(loadTime)
	return value, (*c.afterRead.Load())()
}

func (c *cluster) nodes() []*cache.Cache { return []*cache.Cache{c.a, c.b, c.c} }

func (c *cluster) get(node *cache.Cache) string {
	item, err := node.Get(c.T().Context(), c.key)
	assert.NoError(c.T(), err)
	return string(item.Value)
}

func (c *cluster) getLater(node *cache.Cache) <-chan string {
	result := make(chan string, 1)
	go func() { result <- c.get(node) }()
	return result
}

func (c *cluster) getError(node *cache.Cache) error {
	_, err := node.Get(c.T().Context(), c.key)
	return err
}

func (c *cluster) requireEverywhere(want string) {
	c.T().Helper()
	for _, node := range []*cache.Cache{c.c, c.b, c.a} {
		require.Equal(c.T(), want, c.get(node))
	}
}

// makeCopies reads the key until every node has it.
func (c *cluster) makeCopies() {
	for _, node := range c.nodes() {
		for range 20 {
			c.get(node)
		}
		require.Equal(c.T(), 1, node.Stats().Entries)
	}
}

// change increases the number in the source, and invalidates the key.
func (c *cluster) change(node *cache.Cache) error {
	c.version.Add(1)
	return node.Invalidate(c.T().Context(), c.key)
}

// pass lets virtual time pass.
func (c *cluster) pass(d time.Duration) { time.Sleep(d) }
