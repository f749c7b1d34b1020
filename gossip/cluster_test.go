package gossip_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/gossip"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/mem"
	"github.com/parley-go/parley/transport/sim"
	"github.com/parley-go/parley/transport/tcp"
)

// join starts a node whose Cluster closes with the node. Its first seed is "a".
func join(t *testing.T, node *sim.Transport, change ...func(*gossip.Config)) *gossip.Cluster {
	config := gossip.Config{Transport: node, Seeds: []string{"a"}}
	for _, f := range change {
		f(&config)
	}
	cluster, err := gossip.Start(config)
	require.NoError(t, err)
	context.AfterFunc(node.Context(), func() { cluster.Close() })
	return cluster
}

func names(cluster *gossip.Cluster) (names []string) {
	for m := range cluster.Members() {
		names = append(names, m.Name)
	}
	return names
}

func TestNodesFindEachOtherAndReportFailures(t *testing.T) {
	sim.Seeds(t, 5, func(t *testing.T, seed uint64) {
		sim.Run(t, sim.Config{Seed: seed, Faults: sim.Faults{Drop: 0.01}}, func(w *sim.World) {
			t := w.T()
			clusters := map[string]*gossip.Cluster{}
			all := []string{"a", "b", "c", "d", "e"}
			for _, name := range all {
				clusters[name] = join(t, w.Join(name))
			}
			for _, c := range clusters {
				require.NoError(t, c.Ready(t.Context()))
			}
			time.Sleep(2 * time.Second)
			for _, c := range clusters {
				require.Equal(t, all, names(c))
				require.True(t, c.HasQuorum())
			}

			w.Crash("e")
			time.Sleep(10 * time.Second)
			for _, name := range all[:4] {
				require.Equal(t, all[:4], names(clusters[name]))
				require.Equal(t, []string{"e"}, clusters[name].Status().Failed)
			}
			require.ErrorIs(t, clusters["e"].Status().Err, gossip.ErrClosed)

			w.Partition([]string{"a", "b", "c"}, []string{"d"})
			time.Sleep(2 * time.Minute)
			require.Equal(t, all[:3], names(clusters["a"]))
			require.Equal(t, []string{"d"}, names(clusters["d"]))
			require.True(t, clusters["d"].Status().Isolated)
			require.False(t, clusters["d"].HasQuorum())

			w.Heal()
			w.Restart("e", func(node *sim.Transport) { clusters["e"] = join(t, node) })
			time.Sleep(10 * time.Second)
			for _, c := range clusters {
				require.Equal(t, all, names(c))
			}
		})
	})
}

// A run depends on nothing but the seed.
func TestSimulationIsReproducible(t *testing.T) {
	run := func() (hash uint64) {
		sim.Run(t, sim.Config{Seed: 7}, func(w *sim.World) {
			for _, name := range []string{"a", "b", "c"} {
				join(w.T(), w.Join(name))
			}
			time.Sleep(30 * time.Second)
			hash = w.Hash()
		})
		return hash
	}
	require.Equal(t, run(), run())
}

func TestEvents(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		t := w.T()
		a := join(t, w.Join("a"))
		b := join(t, w.Join("b"))
		c := join(t, w.Join("c"))
		join(t, w.Join("d"))
		require.NoError(t, c.Ready(t.Context()))
		time.Sleep(time.Second)

		var mu sync.Mutex
		var quick, slow []string
		read := func(log *[]string, pause time.Duration) {
			for event := range a.Events(w.T().Context()) {
				names(a) // a reader may ask for the members
				require.NoError(t, a.Set("seen", event.Member.Name))
				mu.Lock()
				*log = append(*log, fmt.Sprint(event.Member.Name, " ", event.Kind, " ", event.Member.Value("x")))
				mu.Unlock()
				time.Sleep(pause)
			}
		}
		log := func(list *[]string) []string {
			mu.Lock()
			defer mu.Unlock()
			log := slices.DeleteFunc(*list, func(line string) bool { return strings.HasPrefix(line, "a updated") })
			*list = nil
			return log
		}
		go read(&quick, 0)
		go read(&slow, 20*time.Second)
		time.Sleep(time.Second)
		require.Equal(t, []string{"a joined ", "b joined ", "c joined ", "d joined "}, log(&quick))

		for i := range 5 {
			require.NoError(t, b.Set("x", fmt.Sprint(i)))
			time.Sleep(time.Second)
		}
		require.Equal(t, []string{"b updated 0", "b updated 1", "b updated 2", "b updated 3", "b updated 4"}, log(&quick))
		require.NoError(t, c.Leave(t.Context()))
		require.NoError(t, c.Close())
		w.Crash("b")
		time.Sleep(20 * time.Second)
		require.Equal(t, []string{"c left ", "b suspected 4", "b failed 4"}, log(&quick))

		time.Sleep(5 * time.Minute)
		require.Equal(t, []string{"a joined ", "b joined ", "c joined ", "d joined ", "b failed 4", "c left "}, log(&slow), "a slow reader gets the difference")
		require.NoError(t, a.Close())
	})
}

func TestEventsEnd(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		t := w.T()
		cluster := join(t, w.Join("a"))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for range cluster.Events(ctx) {
		}
		require.Error(t, ctx.Err())
		time.AfterFunc(time.Minute, func() { cluster.Close() })
		for range cluster.Events(t.Context()) {
		}
		for event := range cluster.Events(t.Context()) {
			require.Equal(t, gossip.Joined, event.Kind, "what was known at the end")
		}
	})
}

func TestReady(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		t := w.T()
		b := join(t, w.Join("b"), func(c *gossip.Config) { c.Cluster = "staging" })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.ErrorIs(t, b.Ready(ctx), context.DeadlineExceeded)
		require.False(t, b.HasQuorum())

		a := join(t, w.Join("a"), func(c *gossip.Config) { c.Cluster = "production" })
		require.NoError(t, a.Ready(t.Context()), "the only seed")
		ctx, cancel = context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err := b.Ready(ctx)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorContains(t, err, `"a" belongs to another cluster`)
		require.Equal(t, []string{"a"}, b.Status().OtherCluster)
		require.Equal(t, []string{"a"}, names(a))

		time.AfterFunc(time.Second, func() { b.Close() })
		require.ErrorIs(t, b.Ready(t.Context()), gossip.ErrClosed)
		require.ErrorIs(t, b.Set("x", "y"), gossip.ErrClosed)
	})
}

func TestLeave(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		t := w.T()
		a, b, c := join(t, w.Join("a")), join(t, w.Join("b")), join(t, w.Join("c"))
		require.NoError(t, c.Ready(t.Context()))
		time.Sleep(time.Second)
		require.NoError(t, b.Leave(t.Context()))
		require.ErrorIs(t, b.Set("x", "y"), gossip.ErrClosed)
		require.NoError(t, b.Leave(t.Context()), "again")
		time.Sleep(time.Second)
		require.Equal(t, []string{"a", "c"}, names(a))
		require.Empty(t, a.Status().Failed)

		w.Partition([]string{"a"}, []string{"c"})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorIs(t, c.Leave(ctx), context.DeadlineExceeded)
		w.Heal()
		require.NoError(t, c.Leave(t.Context()))
		time.Sleep(time.Second)
		require.Equal(t, []string{"a"}, names(a))
		start := time.Now()
		require.NoError(t, a.Leave(t.Context()), "the last one")
		require.Less(t, time.Since(start), time.Second, "it has no member to wait for")
	})
}

func TestSet(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		t := w.T()
		first := map[string]string{"zone": "eu", "empty": ""}
		a := join(t, w.Join("a"), func(c *gossip.Config) { c.Values = first })
		b := join(t, w.Join("b"))
		first["zone"] = "changed by the caller"
		values := func() (list []string) {
			time.Sleep(time.Second)
			for m := range b.Members() {
				for key, value := range m.Values() {
					list = append(list, m.Name+" "+key+"="+value)
				}
			}
			return list
		}
		require.Equal(t, []string{"a zone=eu"}, values())
		require.NoError(t, a.Set("version", "3"))
		require.NoError(t, b.Set("version", "4"))
		require.Equal(t, []string{"a version=3", "a zone=eu", "b version=4"}, values())
		require.NoError(t, a.Set("zone", ""))
		require.Equal(t, []string{"a version=3", "b version=4"}, values())

		require.ErrorIs(t, a.Set("", "x"), gossip.ErrInvalid)
		require.EqualError(t, a.Set("big", strings.Repeat("x", gossip.MaxValues)),
			"gossip: invalid: the values of this node have 4107 bytes with their keys: at most 4096")
		require.NoError(t, a.Set("big", strings.Repeat("x", gossip.MaxValues-11)))
		require.Len(t, values(), 3)
	})
}

func TestInvalidConfig(t *testing.T) {
	network := mem.NewNetwork()
	node, err := network.Join("a")
	require.NoError(t, err)
	defer node.Close()
	for want, change := range map[string]func(*gossip.Config){
		"Config.Transport is nil: must be set":                            func(c *gossip.Config) { c.Transport = nil },
		"Config.Address is empty: must be set if Addresses is":            func(c *gossip.Config) { c.Addresses = gossip.NewAddresses(nil) },
		"Config.Address is 300 bytes long: must be at most 255":           func(c *gossip.Config) { c.Address = strings.Repeat("x", 300) },
		`Config.Seeds[1] is "": must be 1 to 255 bytes long`:              func(c *gossip.Config) { c.Seeds = []string{"a", ""} },
		"Config.Interval is -1s: must be at least 1ms":                    func(c *gossip.Config) { c.Interval = -time.Second },
		"Config.ReplyTimeout is 1ns: must be at least 1ms":                func(c *gossip.Config) { c.ReplyTimeout = 1 },
		"Config.RefuteTimeout is 1ns: must be at least 1ms":               func(c *gossip.Config) { c.RefuteTimeout = 1 },
		"Config.ForgetAfter is 1m0s: must be at least 100 times Interval": func(c *gossip.Config) { c.ForgetAfter = time.Minute },
		"a key is empty": func(c *gossip.Config) { c.Values = map[string]string{"": "x"} },
	} {
		config := gossip.Config{Transport: node}
		change(&config)
		_, err := gossip.Start(config)
		require.ErrorIs(t, err, gossip.ErrInvalid)
		require.ErrorContains(t, err, want)
	}
}

// The log tells an operator which node has a problem.
func TestLog(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		t := w.T()
		var mu sync.Mutex
		logs := map[string]*strings.Builder{}
		for _, name := range []string{"a", "b", "c", "d"} {
			out := &strings.Builder{}
			logs[name] = out
			join(t, w.Join(name), func(c *gossip.Config) {
				c.Logger = slog.New(slog.NewTextHandler(&lockedWriter{&mu, out}, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
					if a.Key == slog.TimeKey {
						return slog.Attr{}
					}
					return a
				}}))
			})
		}
		time.Sleep(10 * time.Second)
		w.Pause("d")
		time.Sleep(10 * time.Second)
		w.Resume("d")
		time.Sleep(10 * time.Second)
		mu.Lock()
		defer mu.Unlock()
		require.Contains(t, logs["a"].String(), `level=WARN msg="gossip: member suspected" member=d`)
		require.Contains(t, logs["a"].String(), `level=WARN msg="gossip: member failed" member=d`)
		require.Contains(t, logs["d"].String(), `level=WARN msg="gossip: other members could not reach this node`)
		require.NotContains(t, logs["d"].String(), "failed")
	})
}

type lockedWriter struct {
	mu *sync.Mutex
	to *strings.Builder
}

func (w *lockedWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.to.Write(p)
}

// waitFor reads events until one is of that kind and about that member.
func waitFor(t *testing.T, cluster *gossip.Cluster, kind gossip.EventKind, name string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	for event := range cluster.Events(ctx) {
		if event.Kind == kind && event.Member.Name == name {
			return
		}
	}
	t.Fatalf("no event: %s %v", name, kind)
}

// Over real connections, with certificates and addresses that the nodes learn from each
// other.
func TestOverTCP(t *testing.T) {
	authority, err := tcp.NewAuthority()
	require.NoError(t, err)
	seeds := map[string]string{}
	start := func(name string) (*gossip.Cluster, *tcp.Transport) {
		credentials, err := authority.Issue(name)
		require.NoError(t, err)
		tlsConfig, err := credentials.TLS()
		require.NoError(t, err)
		addresses := gossip.NewAddresses(seeds)
		node, err := tcp.Listen(name, "127.0.0.1:0", tcp.Config{TLS: tlsConfig, Resolve: addresses.Resolve, MinBackoff: time.Millisecond, MaxBackoff: 20 * time.Millisecond})
		require.NoError(t, err)
		if len(seeds) < 2 {
			seeds[name] = node.Addr().String()
		}
		cluster, err := gossip.Start(gossip.Config{
			Transport: node, Addresses: addresses, Address: node.Addr().String(), Seeds: []string{"node-0", "node-1"},
			Interval: 100 * time.Millisecond, RefuteTimeout: 500 * time.Millisecond,
		})
		require.NoError(t, err)
		t.Cleanup(func() { cluster.Close(); node.Close() })
		return cluster, node
	}
	clusters, nodes := make([]*gossip.Cluster, 5), make([]*tcp.Transport, 5)
	for i := range clusters {
		clusters[i], nodes[i] = start(fmt.Sprint("node-", i))
	}
	for _, c := range clusters {
		require.NoError(t, c.Ready(t.Context()))
		for i := range clusters {
			waitFor(t, c, gossip.Joined, fmt.Sprint("node-", i))
		}
	}

	// A seed comes back with another address, which it tells the other seed.
	clusters[0].Close()
	nodes[0].Close()
	waitFor(t, clusters[3], gossip.Failed, "node-0")
	clusters[0], nodes[0] = start("node-0")
	for _, c := range clusters {
		for i := range clusters {
			waitFor(t, c, gossip.Joined, fmt.Sprint("node-", i))
		}
	}
}

func TestAddresses(t *testing.T) { synctest.Test(t, testAddresses) }

func testAddresses(t *testing.T) {
	network := mem.NewNetwork()
	addresses := gossip.NewAddresses(map[string]string{"a": "first"})
	address, err := addresses.Resolve("a")
	require.NoError(t, err)
	require.Equal(t, "first", address)
	_, err = addresses.Resolve("b")
	require.EqualError(t, err, `gossip: no address is known for node "b"`)

	var nodes []transport.Transport
	start := func(name, address string, addresses *gossip.Addresses) *gossip.Cluster {
		node, err := network.Join(name)
		require.NoError(t, err)
		cluster, err := gossip.Start(gossip.Config{Transport: node, Seeds: []string{"a"}, Addresses: addresses, Address: address, Interval: 20 * time.Millisecond})
		require.NoError(t, err)
		nodes = append(nodes, node)
		t.Cleanup(func() { cluster.Close(); node.Close() })
		return cluster
	}
	a := start("a", "second", gossip.NewAddresses(nil))
	b := start("b", "here", addresses)
	waitFor(t, b, gossip.Joined, "a")
	for range 100 {
		address, err := addresses.Resolve("a")
		require.NoError(t, err)
		require.Equal(t, "second", address, "the seed answers there")
	}

	a.Close()
	nodes[0].Close()
	waitFor(t, b, gossip.Failed, "a")
	found := map[string]bool{}
	for range 100 {
		address, err := addresses.Resolve("a")
		require.NoError(t, err)
		found[address] = true
	}
	require.Equal(t, map[string]bool{"first": true, "second": true}, found, "both are tried")
}

// A program that reports the address of its leader also asks for the name of its own node.
func TestResolveOfTheOwnName(t *testing.T) {
	for _, test := range []struct {
		name          string
		seeds         map[string]string
		address, want string // want is empty if Resolve fails
	}{
		{"no seeds", nil, "a.test:7946", "a.test:7946"},
		{"other seeds", map[string]string{"b": "b.test:7946"}, "a.test:7946", "a.test:7946"},
		{"a seed keeps its entry", map[string]string{"a": "seed.test:7946"}, "a.test:7946", "seed.test:7946"},
		{"port 0 cannot be dialled", nil, "a.test:0", ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				node, err := mem.NewNetwork().Join("a")
				require.NoError(t, err)
				defer node.Close()
				addresses := gossip.NewAddresses(test.seeds)
				cluster, err := gossip.Start(gossip.Config{Transport: node, Addresses: addresses, Address: test.address})
				require.NoError(t, err)
				defer cluster.Close()

				address, err := addresses.Resolve("a")
				require.Equal(t, test.want, address)
				require.Equal(t, test.want == "", err != nil, "error: %v", err)
				_, err = addresses.Resolve("stranger")
				require.EqualError(t, err, `gossip: no address is known for node "stranger"`)
			})
		})
	}
}

// The error of Ready says what is wrong with the seeds.
func TestReadyReportsSendErrors(t *testing.T) { synctest.Test(t, testReadyReportsSendErrors) }

func testReadyReportsSendErrors(t *testing.T) {
	node, err := mem.NewNetwork().Join("a")
	require.NoError(t, err)
	defer node.Close()
	cluster, err := gossip.Start(gossip.Config{Transport: node, Seeds: []string{"typo"}, Interval: 10 * time.Millisecond})
	require.NoError(t, err)
	defer cluster.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	err = cluster.Ready(ctx)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.ErrorContains(t, err, "typo")
	require.ErrorContains(t, err, transport.ErrUnreachable.Error())
}

// Closing from inside an event loop must not wait for the loop.
func TestCloseInsideEvents(t *testing.T) {
	network := mem.NewNetwork()
	node, err := network.Join("a")
	require.NoError(t, err)
	defer node.Close()
	cluster, err := gossip.Start(gossip.Config{Transport: node})
	require.NoError(t, err)
	for range cluster.Events(t.Context()) {
		require.NoError(t, cluster.Close())
	}
	require.True(t, errors.Is(cluster.Status().Err, gossip.ErrClosed))
}

func TestAddressWithoutAHostNeedsASingleMachine(t *testing.T) {
	all := []string{":7946", "0.0.0.0:7946", "[::]:7946"}
	for seed, accepted := range map[string][]string{
		":7000": all, "[::]:7000": all, "127.0.0.1:7000": all, "[::1]:7000": all, "localhost:7000": all,
		"": {":7946"}, "192.0.2.1:7000": nil, "seed.example:7000": nil,
	} {
		seeds := map[string]string{"seed": seed}
		if seed == "" {
			seeds = nil
		}
		node, err := mem.NewNetwork().Join("a")
		require.NoError(t, err)
		for _, address := range all {
			var log strings.Builder
			cluster, err := gossip.Start(gossip.Config{
				Transport: node, Addresses: gossip.NewAddresses(seeds), Address: address,
				Logger: slog.New(slog.NewTextHandler(&log, nil)),
			})
			if !slices.Contains(accepted, address) {
				require.ErrorContains(t, err, fmt.Sprintf("Config.Address is %q", address), "seed %q", seed)
				continue
			}
			require.NoError(t, err, "seed %q", seed)
			require.NoError(t, cluster.Close())
			require.Contains(t, log.String(), "names no host")
		}
		require.NoError(t, node.Close())
	}
}

func TestShortestIntervalAndSeedsOfAddresses(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		configure := func(c *gossip.Config) {
			c.Interval, c.Seeds, c.Address = time.Millisecond, nil, "here"
			c.Addresses = gossip.NewAddresses(map[string]string{"a": "there"})
		}
		join(w.T(), w.Join("a"), configure)
		waitFor(w.T(), join(w.T(), w.Join("b"), configure), gossip.Joined, "a")
	})
}

func TestStartAfterLeaveNeedsNoClose(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		t := w.T()
		a, node := join(t, w.Join("a")), w.Join("b")
		old := join(t, node)
		require.NoError(t, old.Ready(t.Context()))
		require.NoError(t, old.Leave(t.Context()))
		b := join(t, node)
		require.NoError(t, b.Ready(t.Context()))
		require.NoError(t, old.Close())
		time.Sleep(10 * time.Second)
		require.Equal(t, []string{"a", "b"}, names(a))
		_, err := gossip.Start(gossip.Config{Transport: node})
		require.ErrorIs(t, err, gossip.ErrInvalid)
	})
}
