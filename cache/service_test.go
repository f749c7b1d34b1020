package cache_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/cache"
	"github.com/parley-go/parley/gossip"
	"github.com/parley-go/parley/transport/sim"
)

// A service has nodes that start at once on uneven links, and are wired to gossip as in the example.
// One node after the other stalls or is cut off while it invalidates a key.
type service struct {
	*sim.World
	*require.Assertions
	random  *rand.Rand
	nodes   []*serviceNode
	version atomic.Int64 // of the key "changing"
}

type serviceNode struct {
	name    string
	cache   *cache.Cache
	cluster *gossip.Cluster
	members atomic.Int64
}

const (
	serviceBytes   = 64 << 10
	serviceMessage = 4 << 10
	steadyKeys     = 24
)

// isReady is stricter than the probe of the example, and also fails on a node that is cut off alone.
func (n *serviceNode) isReady() bool {
	return n.cluster.HasQuorum() && len(n.cache.Stats().Unreachable) <= int(n.members.Load())/2
}

func (s *service) load(_ context.Context, key string) ([]byte, time.Duration, error) {
	switch {
	case key == "changing":
		return fmt.Append(nil, s.version.Load()), time.Hour, nil
	case key == "large":
		return make([]byte, 2*serviceMessage), time.Hour, nil
	case strings.HasPrefix(key, "token"):
		return make([]byte, 2000), 5 * time.Second, nil
	}
	return nil, time.Hour, nil
}

func TestServiceOnGossip(t *testing.T) {
	sim.Seeds(t, 4, func(t *testing.T, seed uint64) {
		network := sim.Config{Seed: seed, MaxMessage: serviceMessage, Uneven: &sim.Uneven{MaxDelay: 40 * time.Millisecond}}
		sim.Run(t, network, func(w *sim.World) {
			s := &service{World: w, Assertions: require.New(w.T()), random: w.Rand("test")}
			var following sync.WaitGroup
			defer following.Wait()
			for _, name := range []string{"a", "b", "c", "d"}[:3+s.random.IntN(2)] {
				n := s.start(name)
				defer n.cache.Close()
				defer n.cluster.Close()
				following.Go(func() {
					followMembers(w.T().Context(), n.cluster, n.cache, func(names []string) { n.members.Store(int64(len(names))) })
				})
			}
			s.awaitHealth()
			s.checkFault(time.Second + time.Duration(s.random.Int64N(int64(time.Second))))
			s.checkFault([]time.Duration{12 * time.Second, 30 * time.Second, 80 * time.Second}[s.random.IntN(3)])
			if seed%4 == 0 {
				s.checkSteadyLoad()
			}
			for _, n := range s.nodes {
				s.Len(s.get(n, "large"), 2*serviceMessage)
			}
		})
	})
}

func (s *service) start(name string) *serviceNode {
	n, t := &serviceNode{name: name}, s.Join(name)
	n.cache = must(cache.Start(cache.Config{LoadWithTTL: s.load, TTL: time.Hour, MaxBytes: serviceBytes, Transport: t, Members: []string{name}}))
	n.cluster = must(gossip.Start(gossip.Config{Transport: t, Seeds: []string{"a", "b"}}))
	s.nodes = append(s.nodes, n)
	return n
}

func (s *service) anyNode() *serviceNode { return s.nodes[s.random.IntN(len(s.nodes))] }

func (s *service) get(n *serviceNode, key string) string {
	item, err := n.cache.Get(s.T().Context(), key)
	s.NoError(err)
	return string(item.Value)
}

// awaitHealth waits until all nodes have known and reached each other for three seconds.
func (s *service) awaitHealth() {
	deadline := s.Elapsed() + time.Minute
	for healthy := 0; healthy < 3; healthy++ {
		time.Sleep(time.Second)
		for _, n := range s.nodes {
			if !n.isReady() || len(n.cache.Stats().Unreachable) > 0 || int(n.members.Load()) < len(s.nodes) {
				s.Less(s.Elapsed(), deadline, "%s: %+v", n.name, n.cache.Stats())
				healthy = -1
			}
		}
	}
}

// readSteadyKeys reads keys that never change, and returns how many loads each node has made for it.
func (s *service) readSteadyKeys() map[string]uint64 {
	loads := map[string]uint64{}
	for _, n := range s.nodes {
		loads[n.name] -= n.cache.Stats().Loads
	}
	for i := range steadyKeys {
		s.get(s.anyNode(), fmt.Sprint("steady", i))
	}
	for _, n := range s.nodes {
		loads[n.name] += n.cache.Stats().Loads
	}
	return loads
}

// checkFault stalls a node for a short time, or cuts it off for a long one. No node reads meanwhile.
func (s *service) checkFault(duration time.Duration) {
	s.readSteadyKeys()
	s.get(s.anyNode(), "changing")
	faulty := s.anyNode()
	var others []string
	for _, n := range s.nodes {
		if n != faulty {
			others = append(others, n.name)
		}
	}
	s.Logf("%s is away for %v", faulty.name, duration)
	var ended sync.WaitGroup
	isStall := duration < 5*time.Second
	if isStall {
		s.Pause(faulty.name)
	} else {
		s.Partition([]string{faulty.name}, others)
	}
	ended.Go(func() {
		time.Sleep(duration)
		s.Resume(faulty.name)
		s.Heal()
	})
	defer ended.Wait()
	if !isStall {
		s.checkCutOff(faulty)
	}
	s.version.Add(1)
	s.Error(faulty.cache.Invalidate(s.T().Context(), "changing"))
	ended.Wait()
	s.awaitHealth()
	for name, loads := range s.readSteadyKeys() {
		s.True(loads == 0 || name == faulty.name, "%s has lost %d keys because of %s", name, loads, faulty.name)
	}
	for _, n := range s.nodes {
		s.Equal(strconv.FormatInt(s.version.Load(), 10), s.get(n, "changing"), n.name)
	}
}

// checkCutOff checks for ten seconds that the node fails its readiness check before the others stop
// sending it invalidations, and that the others pass theirs.
func (s *service) checkCutOff(faulty *serviceNode) {
	for tick := 1; tick <= 40; tick++ {
		time.Sleep(250 * time.Millisecond)
		for _, n := range s.nodes {
			isRemoved := int(n.members.Load()) < len(s.nodes)
			if n != faulty {
				s.True(n.isReady(), n.name)
				s.False(isRemoved && faulty.isReady(), "%s is ready, but %s has removed it", faulty.name, n.name)
			}
		}
		if tick >= 15 {
			s.Len(faulty.cache.Stats().Unreachable, len(s.nodes)-1)
		}
	}
}

// checkSteadyLoad reads each token when it is new and three seconds later. The tokens fill the cache
// several times, but the unexpired ones always fit.
func (s *service) checkSteadyLoad() {
	var readers sync.WaitGroup
	for i := range 200 {
		time.Sleep(250 * time.Millisecond)
		first, second := s.anyNode(), s.anyNode()
		readers.Go(func() {
			_, err := first.cache.Get(s.T().Context(), fmt.Sprint("token", i))
			assert.NoError(s.T(), err)
			time.Sleep(3 * time.Second)
			item, err := second.cache.Get(s.T().Context(), fmt.Sprint("token", i))
			assert.NoError(s.T(), err)
			assert.Greater(s.T(), item.Age, 2*time.Second, "token %d was evicted", i)
			assert.LessOrEqual(s.T(), first.cache.Stats().Bytes, int64(serviceBytes))
		})
	}
	readers.Wait()
}
