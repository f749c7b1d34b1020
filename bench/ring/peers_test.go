// Package ring_test compares package ring with other implementations of consistent hashing.
//
// Every implementation has its default configuration or the one that its README
// recommends. buraksezer, go-jump and go-rendezvous have no default hash function,
// and get XXH64, which Parley uses. The keys are the same for all.
//
// The time to build or change a ring grows with its points, and more points spread
// the keys more evenly (see max/mean). A node has 128 points in Parley, 50 in
// groupcache, 20 in stathat, 10 in lafikl and one in serialx. So the last three do
// not count for the lead in AddAndRemove and Build. buraksezer has 20, but counts,
// because it limits the load of a node. The columns that end in 128-points have as
// many as Parley, and XXH64 if the library allows it. A cell is empty if its ring
// takes too long to build.
package ring_test

import (
	"fmt"
	"slices"
	"strings"
	"unsafe"

	buraksezer "github.com/buraksezer/consistent"
	"github.com/golang/groupcache/consistenthash"
	lafikl "github.com/lafikl/consistent"
	"github.com/parley-go/parley/ring"
	"github.com/serialx/hashring"
	stathat "stathat.com/c/consistent"
)

// A hashRing is a ring of one implementation. Functions that the implementation
// does not have are nil.
type hashRing struct {
	owner  func(key string) string
	owners func(key string, n int)
	join   func(name string)
	leave  func(name string)
}

// An implementation creates rings of up to maxNodes nodes. With 10,000 nodes, lafikl
// needs 15 seconds, buraksezer one minute and stathat three minutes.
type implementation struct {
	name     string
	newRing  func(names []string) *hashRing
	maxNodes int
}

// implementations lists package ring first.
var implementations = []implementation{
	{"parley", newParley, 10_000},
	{"buraksezer", newBuraksezer, 1000},
	{"stathat", newStathat, 1000},
	{"serialx", newSerialx, 10_000},
	{"groupcache", newGroupcache, 10_000},
	{"lafikl", newLafikl, 1000},
}

// builders are the columns of the tables whose times depend on the number of points.
var builders = []implementation{
	{"parley", newParley, 10_000},
	{"buraksezer", newBuraksezer, 1000},
	{"groupcache", newGroupcache, 10_000},
	{"groupcache-128-points", newDenseGroupcache, 1000},
	{"stathat-128-points", newDenseStathat, 10},
	{"serialx-128-points", newDenseSerialx, 1000},
	{"stathat" + withFewPoints, newStathat, 1000},
	{"serialx" + withFewPoints, newSerialx, 10_000},
	{"lafikl" + withFewPoints, newLafikl, 1000},
}

const withFewPoints = "/without=an even spread"

// slowRings keeps the rings that are slow to build, by implementation and size.
var slowRings = map[string]*hashRing{}

// ringOf returns a ring of n nodes. The caller must undo its changes.
func (i implementation) ringOf(n int) *hashRing {
	key := fmt.Sprint(strings.TrimSuffix(i.name, withFewPoints), "/", n)
	if r := slowRings[key]; r != nil {
		return r
	}
	r := i.newRing(names(n))
	if slices.Contains([]string{"buraksezer/1000", "stathat/1000", "lafikl/1000"}, key) {
		slowRings[key] = r
	}
	return r
}

func newParley(names []string) *hashRing {
	nodes := make([]ring.Node, len(names))
	for i, name := range names {
		nodes[i].Name = name
	}
	r, err := ring.New(ring.Config{}, nodes...)
	if err != nil {
		panic(err)
	}
	buf := make([]string, 0, 8)
	return &hashRing{
		owner:  func(key string) string { name, _ := r.Owner(key); return name },
		owners: func(key string, n int) { r.Owners(buf, key, n) },
		join: func(name string) {
			if err := r.Add(ring.Node{Name: name}); err != nil {
				panic(err)
			}
		},
		leave: func(name string) { r.Remove(name) },
	}
}

type member string

func (m member) String() string { return string(m) }

type xxHash struct{}

func (xxHash) Sum64(data []byte) uint64 {
	return ring.Hash(unsafe.String(unsafe.SliceData(data), len(data)))
}

// newBuraksezer uses 27 partitions for each node. With ten nodes, that is the
// default of 271 partitions.
func newBuraksezer(names []string) *hashRing {
	members := make([]buraksezer.Member, len(names))
	for i, name := range names {
		members[i] = member(name)
	}
	c := buraksezer.New(members, buraksezer.Config{
		PartitionCount: 27*len(names) + 1, ReplicationFactor: 20, Load: 1.25, Hasher: xxHash{},
	})
	return &hashRing{
		owner: func(key string) string { return c.LocateKey([]byte(key)).String() },
		owners: func(key string, n int) {
			if _, err := c.GetClosestN([]byte(key), n); err != nil {
				panic(err)
			}
		},
		join:  func(name string) { c.Add(member(name)) },
		leave: c.Remove,
	}
}

func newStathat(names []string) *hashRing { return fillStathat(stathat.New(), names) }

func newDenseStathat(names []string) *hashRing {
	c := stathat.New()
	c.NumberOfReplicas = ring.DefaultVirtualNodes
	return fillStathat(c, names)
}

func fillStathat(c *stathat.Consistent, names []string) *hashRing {
	c.Set(names)
	return &hashRing{
		owner: func(key string) string { name, _ := c.Get(key); return name },
		owners: func(key string, n int) {
			if _, err := c.GetN(key, n); err != nil {
				panic(err)
			}
		},
		join:  c.Add,
		leave: c.Remove,
	}
}

func newSerialx(names []string) *hashRing {
	h := hashring.New(names)
	return &hashRing{
		owner:  func(key string) string { name, _ := h.GetNode(key); return name },
		owners: func(key string, n int) { h.GetNodes(key, n) },
		join:   func(name string) { h = h.AddNode(name) },
		leave:  func(name string) { h = h.RemoveNode(name) },
	}
}

type serialxKey uint64

func (k serialxKey) Less(other hashring.HashKey) bool { return k < other.(serialxKey) }

// newDenseSerialx uses weights, because a node has one point for each unit of weight.
func newDenseSerialx(names []string) *hashRing {
	weights := make(map[string]int, len(names))
	for _, name := range names {
		weights[name] = ring.DefaultVirtualNodes
	}
	h := hashring.NewWithHashAndWeights(weights, func(data []byte) hashring.HashKey { return serialxKey(xxHash{}.Sum64(data)) })
	return &hashRing{
		owner: func(key string) string { name, _ := h.GetNode(key); return name },
		join:  func(name string) { h = h.AddWeightedNode(name, ring.DefaultVirtualNodes) },
		leave: func(name string) { h = h.RemoveNode(name) },
	}
}

// newGroupcache uses the 50 replicas and the default hash function of groupcache.
func newGroupcache(names []string) *hashRing { return groupcacheWith(50, nil, names) }

func newDenseGroupcache(names []string) *hashRing {
	return groupcacheWith(ring.DefaultVirtualNodes, func(data []byte) uint32 { return uint32(xxHash{}.Sum64(data)) }, names)
}

// groupcacheWith creates a new map for every change, as groupcache does.
func groupcacheWith(points int, hash consistenthash.Hash, names []string) *hashRing {
	m := consistenthash.New(points, hash)
	m.Add(names...)
	names = slices.Clone(names)
	rebuild := func() {
		m = consistenthash.New(points, hash)
		m.Add(names...)
	}
	return &hashRing{
		owner: func(key string) string { return m.Get(key) },
		join: func(name string) {
			names = append(names, name)
			rebuild()
		},
		leave: func(name string) {
			names = slices.DeleteFunc(names, func(n string) bool { return n == name })
			rebuild()
		},
	}
}

func newLafikl(names []string) *hashRing {
	c := lafikl.New()
	for _, name := range names {
		c.Add(name)
	}
	return &hashRing{
		owner: func(key string) string { name, _ := c.Get(key); return name },
		join:  c.Add,
		leave: func(name string) { c.Remove(name) },
	}
}

func names(n int) []string {
	out := make([]string, n)
	for i := range out {
		out[i] = fmt.Sprintf("10.%d.%d.%d:7000", i>>16, i>>8&255, i&255)
	}
	return out
}

func keys(n int) []string {
	out := make([]string, n)
	for i := range out {
		out[i] = fmt.Sprintf("user:%d", i)
	}
	return out
}
