package numbers

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/cache"
	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/crdt/replicate"
	"github.com/parley-go/parley/gossip"
	"github.com/parley-go/parley/internal/testkit/extremes"
	"github.com/parley-go/parley/pbft"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/mem"
	"github.com/parley-go/parley/transport/sim"
	"github.com/parley-go/parley/transport/tcp"
	"github.com/parley-go/parley/vclock"
)

// loneNode returns the transport of a node "a" without peers.
func loneNode() *mem.Transport { return must(mem.NewNetwork().Join("a")) }

func clusterSubjects() []subject {
	return []subject{
		extremes.Subject[tcp.Config]{Bases: []tcp.Config{{Plaintext: true}}, Accepts: acceptsTCP, Work: simulated(useTCP)},
		extremes.Subject[gossip.Config]{Accepts: acceptsGossip, Work: simulated(useGossip)},
		extremes.Subject[cache.Config]{
			Bases:   []cache.Config{{Load: func(context.Context, string) ([]byte, error) { return make([]byte, 10_000), nil }}},
			Accepts: func(c cache.Config) bool { return starts(cache.Start(c)) },
			Work:    simulated(useCache),
		},
		extremes.Subject[replicate.Config]{
			Bases:   []replicate.Config{{Service: "counters"}},
			Accepts: acceptsReplicate,
			Work:    simulated(useReplicate),
		},
		extremes.Subject[pbft.Config]{
			Bases:   []pbft.Config{{Group: pbftGroup(), CheckpointBatches: 2}},
			Accepts: acceptsPBFT,
			Work:    simulated(usePBFT),
		},
		extremes.Subject[vclock.HybridConfig]{Accepts: func(vclock.HybridConfig) bool { return true }, Work: inBubble(useHybrid)},
	}
}

func acceptsTCP(c tcp.Config) bool { return starts(tcp.Listen("a", "127.0.0.1:0", c)) }

func useTCP(t *testing.T, w *sim.World, c tcp.Config) int {
	listen := func(name string) *tcp.Transport {
		node := w.Join(name)
		c.Listener = must(node.Listen("tcp", ":7000"))
		c.Dial = func(ctx context.Context, peer string) (net.Conn, error) {
			return node.DialContext(ctx, "tcp", peer+":7000")
		}
		return must(tcp.Listen(name, "", c))
	}
	a, b := listen("a"), listen("b")
	defer a.Close()
	defer b.Close()
	b.Serve("echo", func(_ context.Context, _ string, request []byte) ([]byte, error) { return request, nil })
	sizes := []int{10, 70_000, 300_000}
	return count(len(sizes), func(i int) bool { return succeeds(a.Call(within(t, time.Minute), "b", "echo", make([]byte, sizes[i]))) })
}

func acceptsGossip(c gossip.Config) bool {
	node := loneNode()
	defer node.Close()
	c.Transport = node
	return starts(gossip.Start(c))
}

// useGossip returns 1 for a pair in which the nodes find each other and no healthy one fails.
func useGossip(t *testing.T, w *sim.World, c gossip.Config) int {
	var node *gossip.Cluster
	for _, name := range abc[:2] {
		c.Transport, c.Seeds = w.Join(name), abc[:2]
		node = must(gossip.Start(c))
		defer node.Close()
	}
	watched := 20 * min(cmp.Or(c.Interval, time.Second), time.Minute)
	for e := range node.Events(within(t, watched)) {
		if e.Kind == gossip.Failed {
			return 0
		}
	}
	return len(slices.Collect(node.Members())) - 1
}

func useCache(t *testing.T, w *sim.World, c cache.Config) int {
	var node *cache.Cache
	for _, name := range abc[:2] {
		c.Transport, c.Members = w.Join(name), abc[:2]
		node = must(cache.Start(c))
		defer node.Close()
	}
	get := func(i int) bool { return succeeds(node.Get(within(t, time.Minute), strconv.Itoa(i%5))) }
	return count(10, get) + count(1, func(int) bool { return node.InvalidateAll(within(t, time.Minute)) == nil })
}

func acceptsReplicate(c replicate.Config) bool {
	node := loneNode()
	defer node.Close()
	c.Transport = node
	return starts(replicate.Start(crdt.NewGCounter, c))
}

func useReplicate(t *testing.T, w *sim.World, c replicate.Config) int {
	var stores []*replicate.Store[*crdt.GCounter]
	for _, name := range abc[:2] {
		c.Transport, c.Peers = w.Join(name), abc[:2]
		store := must(replicate.Start(crdt.NewGCounter, c))
		defer store.Close()
		stores = append(stores, store)
	}
	updated := count(5, func(i int) bool {
		return stores[0].Update(t.Context(), strconv.Itoa(i), func(n *crdt.GCounter) { n.Add(1) }) == nil
	})
	sleep(5 * time.Second)
	require.Equal(t, updated, stores[1].Stats().Values)
	return updated
}

var pbftMembers = []string{"a", "b", "c", "d"}

func keyOf(name string) ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed([]byte(strings.Repeat(name, ed25519.SeedSize)))
}

func pbftGroup() pbft.Group {
	group := pbft.Group{Name: "group", Members: map[string]ed25519.PublicKey{}}
	for _, name := range pbftMembers {
		group.Members[name] = keyOf(name).Public().(ed25519.PublicKey)
	}
	return group
}

func acceptsPBFT(c pbft.Config) bool {
	node := loneNode()
	defer node.Close()
	c.Transport, c.Key, c.Storage, c.StateMachine = node, keyOf("a"), raft.NewMemoryStorage(), machine{}
	return starts(pbft.Start(c))
}

// usePBFT counts the commands, and whether the log keeps the last one for members that are behind.
func usePBFT(t *testing.T, w *sim.World, c pbft.Config) int {
	var node *pbft.Node
	for _, name := range pbftMembers {
		c.Transport, c.Key, c.Storage, c.StateMachine = w.Join(name), keyOf(name), raft.NewMemoryStorage(), machine{}
		node = must(pbft.Start(c))
		defer node.Close()
	}
	decided := count(6, func(int) bool { return succeeds(node.Propose(within(t, time.Minute+2*c.Timeout), make([]byte, 1000))) })
	sleep(time.Second)
	return decided + count(1, func(int) bool { return node.Status().LogBytes >= 1000 })
}

func useHybrid(_ *testing.T, c vclock.HybridConfig) int {
	clock := vclock.NewHybrid(c)
	offsets := []time.Duration{0, time.Millisecond, time.Hour}
	return count(len(offsets), func(i int) bool { return succeeds(clock.Observe(vclock.NewStamp(time.Now().Add(offsets[i]), 0))) })
}

func TestAnUnlimitedIntervalFitsAnyForgetAfter(t *testing.T) {
	require.True(t, acceptsGossip(gossip.Config{Interval: math.MaxInt64, ForgetAfter: time.Hour}))
}
