package replicate_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/crdt/replicate"
	"github.com/parley-go/parley/gossip"
	"github.com/parley-go/parley/internal/wait"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/sim"
)

// A service has pods without disks and with ever new names, whose peers follow gossip. It
// begins with one pod. In each rollout several pods start at once, and then the old ones leave.
type service struct {
	*sim.World
	*require.Assertions
	ctx     context.Context
	random  *rand.Rand
	pods    []*pod
	started int
	// hasMinMembers selects StrictReady and MinMembers. Otherwise Config.Peers has only the pod.
	hasMinMembers bool
}

type pod struct {
	name    string
	cluster *gossip.Cluster
	store   *replicate.Store[*crdt.GCounter]
}

func (p *pod) close() {
	p.store.Close()
	p.cluster.Close()
}

func TestServiceOnGossipIsReadyOnlyWithItsData(t *testing.T) {
	sim.Seeds(t, 12, func(t *testing.T, seed uint64) {
		sim.Run(t, sim.Config{Seed: seed, Uneven: &sim.Uneven{MaxDelay: 100 * time.Millisecond}}, func(w *sim.World) {
			s := &service{World: w, Assertions: require.New(w.T()), ctx: w.T().Context(), random: w.Rand("test")}
			s.hasMinMembers = seed%12 > 8
			defer func() {
				for _, p := range s.pods {
					p.close()
				}
			}()
			s.startPods(1)
			if seed%2 == 0 {
				time.Sleep(10 * time.Second)
			}
			s.NoError(s.pods[0].store.Update(s.ctx, "first", increment))
			if seed%3 == 0 {
				s.failToScaleOut()
			}
			for round := range 3 {
				s.rollOut(round)
			}
		})
	})
}

func (s *service) newName() string {
	s.started++
	return fmt.Sprintf("shop-7d4b9c8f6d-%05d", s.started)
}

// startPods gives each new pod the names of all pods as seeds, as a DNS name would.
func (s *service) startPods(n int) {
	var seeds []string
	for _, p := range s.pods {
		seeds = append(seeds, p.name)
	}
	mustHaveData := len(seeds) > 0
	var transports []*sim.Transport
	for range n {
		seeds = append(seeds, s.newName())
		transports = append(transports, s.Join(seeds[len(seeds)-1]))
	}
	var starts sync.WaitGroup
	for _, t := range transports {
		gossipConfig := gossip.Config{Transport: t, Seeds: seeds}
		config := replicate.Config{Transport: t, Service: "test", HistoryBytes: 1 << 10}
		config.StrictReady = s.hasMinMembers
		if !s.hasMinMembers {
			config.Peers = []string{t.Local()}
		} else if mustHaveData {
			gossipConfig.MinMembers = n + 1
		}
		p := &pod{name: t.Local(), cluster: must(gossip.Start(gossipConfig))}
		s.pods = append(s.pods, p)
		starts.Go(func() {
			p.store = startStore(s.ctx, crdt.NewGCounter, config, p.cluster)
			if mustHaveData {
				assert.NoError(s.T(), p.store.View(s.ctx, "first", func(*crdt.GCounter) {}), "%s is ready", p.name)
			}
		})
	}
	starts.Wait()
}

// failToScaleOut adds a member that never starts its Store, and then crashes or leaves.
func (s *service) failToScaleOut() {
	first, name := s.pods[0], s.newName()
	cluster := must(gossip.Start(gossip.Config{Transport: s.Join(name), Seeds: []string{first.name}}))
	defer cluster.Close()
	time.Sleep(5 * time.Second)
	peers := first.store.Status().Peers
	s.Len(peers, 1)
	s.ErrorContains(peers[0].Err, name)
	if s.Elapsed() > 10*time.Second && s.random.IntN(2) == 0 {
		s.Crash(name)
	} else {
		s.NoError(cluster.Leave(s.ctx))
	}
	time.Sleep(10 * time.Second)
	s.True(first.store.Status().Ready)
}

func (s *service) rollOut(round int) {
	old, period := slices.Clone(s.pods), fmt.Sprint("period/", round)
	var background sync.WaitGroup
	defer background.Wait()
	for _, p := range old {
		stall := time.Duration(s.random.Int64N(int64(1500 * time.Millisecond)))
		s.Pause(p.name)
		background.Go(func() {
			time.Sleep(stall)
			s.Resume(p.name)
		})
		background.Go(func() {
			for range 20 {
				assert.NoError(s.T(), p.store.Update(s.ctx, period, increment))
				time.Sleep(150 * time.Millisecond)
			}
		})
	}
	s.startPods(1 + s.random.IntN(3))
	background.Wait()
	time.Sleep(10 * time.Second)
	s.NoError(old[0].store.Delete(s.ctx, fmt.Sprint("period/", round-1)))
	for _, p := range old {
		s.NoError(p.store.Wait(s.ctx, 1))
		time.Sleep(time.Second)
		s.NoError(p.cluster.Leave(s.ctx))
		p.close()
		s.Crash(p.name)
		s.pods = s.pods[1:]
	}
	time.Sleep(10 * time.Second)
	for _, p := range s.pods {
		s.checkPod(p, period, uint64(20*len(old)))
	}
}

// checkPod checks that a pod has all data, and that its size does not depend on the earlier rollouts.
func (s *service) checkPod(p *pod, period string, want uint64) {
	s.True(p.store.Status().Ready, p.name)
	size := 0
	for name := range p.store.Names() {
		s.NoError(p.store.View(s.ctx, name, func(n *crdt.GCounter) { size += len(must(n.MarshalBinary())) }))
	}
	s.LessOrEqual(size, 4*(len(p.name)+24))
	s.LessOrEqual(p.store.Stats().HistoryBytes, 1<<10)
	s.NoError(p.store.View(s.ctx, period, func(n *crdt.GCounter) { s.Equal(want, n.Value(), p.name) }))
}

// startStore returns a Store that is ready, and whose peers follow gossip until the Store or the
// cluster is closed.
func startStore[S crdt.State[S]](ctx context.Context, newValue func(string) S, config replicate.Config, cluster *gossip.Cluster) *replicate.Store[S] {
	check(cluster.Ready(ctx))
	if config.Peers == nil && !config.StrictReady {
		config.Peers = namesOf(slices.Collect(cluster.Members()))
	}
	store := must(replicate.Start(newValue, config))
	check(store.SetPeers(namesOf(slices.Collect(cluster.Members()))))
	go func() {
		for members := range cluster.Views(ctx, "") {
			if store.SetPeers(namesOf(members)) != nil {
				return
			}
		}
	}()
	check(store.Ready(ctx))
	return store
}

func TestExampleOfSetPeersDoesNotWaitForItsListToSettle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		ExampleStore_SetPeers()
		require.Less(t, time.Since(began), 2*time.Second)
	})
}

func TestNewNodesThatAreCutOffTogetherWaitForTheData(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		const minMembers = 3
		t, old, added := w.T(), []string{"a", "b", "c"}, []string{"x", "y"}
		stores := map[string]*replicate.Store[*crdt.GCounter]{}
		start := func(names []string, delay time.Duration) {
			slowCopy := func(ctx context.Context, to, service string, request []byte, next transport.CallFunc) ([]byte, error) {
				if slices.Contains(old, to) {
					_ = wait.Sleep(ctx, delay)
				}
				return next(ctx, to, service, request)
			}
			for _, name := range names {
				node := w.Join(name)
				cluster := must(gossip.Start(gossip.Config{Transport: node, Seeds: old, MinMembers: minMembers}))
				store := must(replicate.Start(crdt.NewGCounter, replicate.Config{
					Transport: transport.Intercept(node, transport.Interceptors{Call: slowCopy}), Service: "test", StrictReady: true,
				}))
				context.AfterFunc(node.Context(), (&pod{cluster: cluster, store: store}).close)
				go followGossip(node.Context(), store, cluster, minMembers)
				stores[name] = store
			}
		}
		start(old, 0)
		require.NoError(t, stores["a"].Update(t.Context(), "first", increment))
		time.Sleep(10 * time.Second)

		start(added, 2*time.Second)
		time.Sleep(1500 * time.Millisecond)
		x := stores["x"]
		require.Len(t, x.Status().Peers, 4)
		w.Partition(old, added)
		time.Sleep(30 * time.Second)
		require.False(t, x.Status().Ready)
		w.Heal()
		require.NoError(t, x.Ready(t.Context()))
		require.Equal(t, 1, x.Stats().Values)

		w.Partition(old, added)
		time.Sleep(30 * time.Second)
		require.Len(t, x.Status().Peers, 1, "a node that is ready takes a short list")
	})
}

func TestRestartedSeedHasTheDataWhenItIsReady(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		start := func(node *sim.Transport) *replicate.Store[*crdt.GCounter] {
			ctx := node.Context()
			cluster := must(gossip.Start(gossip.Config{Transport: node, Seeds: []string{"a", "b"}}))
			context.AfterFunc(ctx, func() { cluster.Close() })
			store := startStore(ctx, crdt.NewGCounter, replicate.Config{Transport: node, Service: "test"}, cluster)
			context.AfterFunc(ctx, func() { store.Close() })
			return store
		}
		a, b := w.Join("a"), w.Join("b")
		var starting sync.WaitGroup
		starting.Go(func() { start(a) })
		check(start(b).Update(b.Context(), "x", func(n *crdt.GCounter) { n.Add(1) }))
		starting.Wait()

		w.Crash("a")
		restarted := start(w.Restart("a", nil))
		require.Equal(w.T(), []string{"x"}, slices.Collect(restarted.Names()))
	})
}
