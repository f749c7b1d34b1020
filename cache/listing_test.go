package cache_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/cache"
	"github.com/parley-go/parley/gossip"
	"github.com/parley-go/parley/ring"
	"github.com/parley-go/parley/transport/sim"
)

// runListedCluster is like runCluster, but the members come from SetMembers, and all nodes have the key.
func runListedCluster(t *testing.T, config cache.Config, test func(t *testing.T, c *cluster)) {
	config.TTL = time.Hour
	runCluster(t, config, func(t *testing.T, c *cluster) {
		for _, node := range c.nodes() {
			require.NoError(t, node.SetMembers([]string{"a", "b", "c"}))
		}
		c.pass(5 * time.Second)
		c.makeCopies()
		test(t, c)
	})
}

func (c *cluster) failAllLinks() { c.Partition([]string{"a"}, []string{"b"}, []string{"c"}) }

// removeA lets b and c go on without a, and change the key.
func (c *cluster) removeA() {
	for _, node := range []*cache.Cache{c.b, c.c} {
		require.NoError(c.T(), node.SetMembers([]string{"b", "c"}))
	}
	require.NoError(c.T(), c.change(c.b))
}

// loadsOfReads reads the key ten times on each node, within about 10 s.
func (c *cluster) loadsOfReads() int64 {
	before := c.loads.Load()
	for range 10 {
		c.requireEverywhere("0")
		c.pass(time.Second)
	}
	return c.loads.Load() - before
}

func TestRemovedNodeReturnsNoInvalidatedValue(t *testing.T) {
	for name, isCutOff := range map[string]bool{"cut off": true, "reaches the others": false} {
		t.Run(name, func(t *testing.T) {
			runListedCluster(t, cache.Config{}, func(t *testing.T, c *cluster) {
				if isCutOff {
					c.Partition([]string{"a"}, []string{"b", "c"})
				}
				c.removeA()
				c.pass(3 * time.Second)
				require.Equal(t, "1", c.get(c.a))
				require.NoError(t, c.change(c.b))
				require.Equal(t, "2", c.get(c.a), "what it loads meanwhile does not count either")

				require.NoError(t, c.change(c.b))
				require.NoError(t, c.a.SetMembers([]string{"a", "b", "c", "d"}))
				require.Equal(t, "3", c.get(c.a), "a further name is no confirmation")

				require.NoError(t, c.change(c.b))
				c.Heal()
				for _, node := range c.nodes() {
					require.NoError(t, node.SetMembers([]string{"a", "b", "c"}))
				}
				for range 50 {
					require.Equal(t, "4", c.get(c.a), "during its return")
					c.pass(100 * time.Millisecond)
				}
				before := c.loads.Load()
				c.requireEverywhere("4")
				require.Equal(t, before, c.loads.Load())
			})
		})
	}
}

func TestLoadsWhileAllLinksFail(t *testing.T) {
	for name, test := range map[string]struct {
		run    func(*testing.T, cache.Config, func(*testing.T, *cluster))
		config cache.Config
		loads  int64
	}{
		"SetMembers":      {runListedCluster, cache.Config{}, 30},
		"ServeWhenCutOff": {runListedCluster, cache.Config{ServeWhenCutOff: true}, 0},
		"fixed list":      {runCluster, cache.Config{}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			test.run(t, test.config, func(t *testing.T, c *cluster) {
				c.makeCopies()
				c.failAllLinks()
				c.pass(3 * time.Second)
				require.Equal(t, test.loads, c.loadsOfReads())
				c.Heal()
				c.pass(2 * time.Second)
				require.Zero(t, c.loadsOfReads(), "the entries have stayed")
			})
		})
	}
}

func TestListedNodeKeepsItsEntries(t *testing.T) {
	for name, fault := range map[string]func(c *cluster){
		"one link fails": func(c *cluster) { c.Partition([]string{"a"}, []string{"b"}) },
		"each answer comes after PeerTimeout": func(c *cluster) {
			for _, link := range []string{"ab", "ac", "ba", "bc", "ca", "cb"} {
				c.Link(link[:1], link[1:]).Set(sim.Faults{Delay: sim.Constant(700 * time.Millisecond)})
			}
		},
		"the lists have shrunk to two, and all links fail": func(c *cluster) {
			for node, names := range map[*cache.Cache][]string{c.a: {"a", "b"}, c.b: {"a", "b"}, c.c: {"b", "c"}} {
				require.NoError(c.T(), node.SetMembers(names))
			}
			c.failAllLinks()
		},
	} {
		t.Run(name, func(t *testing.T) {
			runListedCluster(t, cache.Config{}, func(t *testing.T, c *cluster) {
				fault(c)
				require.Zero(t, c.loadsOfReads())
			})
		})
	}
}

func TestRemovedNodeMarksItsEntryAsStaleIfLoadFails(t *testing.T) {
	runListedCluster(t, cache.Config{StaleOnError: time.Hour}, func(t *testing.T, c *cluster) {
		require.NoError(t, c.a.SetMembers([]string{"a", "d", "e"})) // those never answer
		c.pass(3 * time.Second)
		require.NoError(t, c.c.Invalidate(t.Context(), c.key))
		c.get(c.a)
		c.onLoad(func() error { return errors.New("the source is down") })
		for _, node := range []*cache.Cache{c.a, c.c} {
			for range 20 {
				require.True(t, must(node.Get(t.Context(), c.key)).Stale)
			}
		}
		require.Zero(t, c.c.Stats().Entries, "a stale value is not copied")
	})
}

// A fleet has caches whose members follow gossip, in front of a source with one number.
type fleet struct {
	*sim.World
	config  cache.Config
	names   []string
	caches  map[string]*cache.Cache
	stop    map[string]func(leaves bool)
	version atomic.Int64
}

func runFleet(t *testing.T, size int, test func(t *testing.T, f *fleet)) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		f := &fleet{World: w, caches: map[string]*cache.Cache{}, stop: map[string]func(bool){}}
		f.config.TTL = time.Hour
		f.config.Load = func(context.Context, string) ([]byte, error) {
			return fmt.Append(nil, f.version.Load()), nil
		}
		for i := range size {
			f.names = append(f.names, string(rune('a'+i)))
			f.start(f.names[i])
			defer func() { f.stop[f.names[i]](false) }()
		}
		time.Sleep(10 * time.Second)
		test(w.T(), f)
	})
}

func (f *fleet) start(name string) {
	config := f.config
	t := f.Join(name)
	config.Transport, config.Members = t, []string{name}
	c := must(cache.Start(config))
	cluster := must(gossip.Start(gossip.Config{Transport: t, Seeds: []string{"a", "b"}}))
	var following sync.WaitGroup
	following.Go(func() { followMembers(f.T().Context(), cluster, c, func([]string) {}) })
	f.caches[name] = c
	f.stop[name] = func(leaves bool) {
		delete(f.caches, name)
		if leaves {
			check(cluster.Leave(f.T().Context()))
		}
		check(errors.Join(t.Close(), cluster.Close(), c.Close()))
		following.Wait()
	}
}

func (f *fleet) get(name, key string) string {
	return string(must(f.caches[name].Get(f.T().Context(), key)).Value)
}

func TestNodeThatGossipRemovesReturnsNoInvalidatedValue(t *testing.T) {
	for _, size := range []int{3, 7} {
		t.Run(fmt.Sprint(size, " members"), func(t *testing.T) {
			runFleet(t, size, func(t *testing.T, f *fleet) {
				f.Partition(f.names[:1], f.names[1:])
				confirmed := 0
				for range 40 {
					f.get("a", "42")
					version := fmt.Sprint(f.version.Add(1))
					if f.caches["b"].Invalidate(t.Context(), "42") == nil {
						confirmed++
						require.Equal(t, version, f.get("a", "42"))
					}
					time.Sleep(200 * time.Millisecond)
				}
				require.Greater(t, confirmed, 30)
			})
		})
	}
}

// Each running node reads a key of its own five times a second, and at once again. A node that no
// member confirms would load it twice.
func TestRollingRestartWithGossipAddsNoLoad(t *testing.T) {
	for _, test := range []struct {
		size   int
		leaves bool
	}{{3, true}, {3, false}, {6, true}, {6, false}} {
		t.Run(fmt.Sprintf("%+v", test), func(t *testing.T) {
			runFleet(t, test.size, func(t *testing.T, f *fleet) {
				keys := map[string]string{}
				for _, name := range f.names {
					keys[name] = keyOf(name, f.names)
				}
				read := func(d time.Duration) {
					for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
						for name, c := range f.caches {
							f.get(name, keys[name])
							before := c.Stats().Loads
							f.get(name, keys[name])
							require.Equal(t, before, c.Stats().Loads, "%s at %v", name, f.Elapsed())
						}
					}
				}
				for _, name := range f.names {
					f.stop[name](test.leaves)
					read(7 * time.Second)
					f.start(name)
					read(5 * time.Second)
				}
			})
		})
	}
}

// keyOf returns a key that a node owns among these members, and so also among fewer.
func keyOf(owner string, members []string) string {
	var nodes []ring.Node
	for _, name := range members {
		nodes = append(nodes, ring.Node{Name: name})
	}
	r := must(ring.New(ring.Config{}, nodes...))
	for i := 0; ; i++ {
		if key := fmt.Sprint(i); r.Owners(nil, key, 1)[0] == owner {
			return key
		}
	}
}
