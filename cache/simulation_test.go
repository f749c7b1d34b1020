package cache_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/cache"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/sim"
)

// A simulation has four nodes with uneven links, loss, slow loads and restarts. a and b invalidate, and
// know all nodes. c and d get random member lists. In a quarter of the runs, d is in no list.
// With staleOnError, a third of the loads fail.
type simulation struct {
	*sim.World
	interceptors transport.Interceptors
	staleOnError time.Duration
	names        []string
	members      []string
	nodes        [4]atomic.Pointer[cache.Cache]
	keys         [2]struct{ version, invalidated atomic.Uint64 }
	oldReads     atomic.Int64
	actors       sync.WaitGroup
}

const errSourceDown = transport.Code("the source is down")

// ttl is short with staleOnError, so that values expire between invalidations.
func (s *simulation) ttl() time.Duration {
	if s.staleOnError > 0 {
		return 500 * time.Millisecond
	}
	return 5 * time.Second
}

func pause(random *rand.Rand, most time.Duration) {
	time.Sleep(time.Duration(random.Int64N(int64(most))))
}

func (s *simulation) load(_ context.Context, key string) ([]byte, error) {
	value := binary.BigEndian.AppendUint64(nil, s.keys[key[0]].version.Load())
	value = binary.BigEndian.AppendUint64(value, uint64(s.Elapsed()))
	random := s.Rand("load", string(value))
	pause(random, 10*time.Millisecond<<random.IntN(7))
	if s.staleOnError > 0 && random.IntN(3) == 0 {
		return nil, errSourceDown
	}
	return value, nil
}

func (s *simulation) newNode(t *sim.Transport) *cache.Cache {
	c, err := cache.Start(cache.Config{
		Load: s.load, TTL: s.ttl(), StaleOnError: s.staleOnError, LoadTimeout: time.Second,
		Transport: transport.Intercept(t, s.interceptors), Members: s.members,
	})
	assert.NoError(s.T(), err)
	return c
}

func (s *simulation) start(t *sim.Transport) {
	if old := s.nodes[slices.Index(s.names, t.Local())].Swap(s.newNode(t)); old != nil {
		old.Close()
	}
}

func (s *simulation) read(node, key int, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(s.T().Context(), timeout)
	defer cancel()
	least, began := s.keys[key].invalidated.Load(), s.Elapsed()
	item, err := s.nodes[node].Load().Get(ctx, string(rune(key)))
	if err != nil {
		isExpected := errors.Is(err, cache.ErrClosed) || errors.Is(err, errSourceDown) ||
			timeout < time.Minute && errors.Is(err, context.DeadlineExceeded)
		assert.True(s.T(), isExpected, "node %d: %v", node, err)
		return
	}
	if binary.BigEndian.Uint64(item.Value) < least {
		s.Logf("node %d returns an old value of key %d", node, key)
		s.oldReads.Add(1)
	}
	// A caller may share a load that has outlasted the TTL, or a response that is on its way.
	if s.staleOnError == 0 {
		assert.Less(s.T(), began-time.Duration(binary.BigEndian.Uint64(item.Value[8:])), s.ttl())
	}
}

func (s *simulation) write(node, key int, all bool) (err error) {
	version := s.keys[key].version.Add(1)
	if all {
		err = s.nodes[node].Load().InvalidateAll(s.T().Context())
	} else {
		err = s.nodes[node].Load().Invalidate(s.T().Context(), string(rune(key)))
	}
	if err == nil && version > s.keys[key].invalidated.Load() {
		s.keys[key].invalidated.Store(version)
	}
	return err
}

func (s *simulation) disturb(random *rand.Rand) {
	name := s.names[random.IntN(4)]
	switch random.IntN(4) {
	case 0:
		s.Crash(name)
		s.Restart(name, s.start)
	case 1:
		s.Cut(name, s.names[(slices.Index(s.names, name)+1+random.IntN(3))%4])
		pause(random, 2*time.Second)
		s.Heal()
	default:
		list := slices.DeleteFunc(slices.Clone(s.members), func(other string) bool { return other != name && random.IntN(3) == 0 })
		if len(list) == 0 {
			list = s.members
		}
		assert.NoError(s.T(), s.nodes[2+random.IntN(2)].Load().SetMembers(list))
	}
}

// repeat starts an actor that runs for 15 s.
func (s *simulation) repeat(name string, longestPause time.Duration, act func(*rand.Rand)) {
	s.actors.Go(func() {
		random := s.Rand(name)
		for s.Elapsed() < 15*time.Second {
			pause(random, longestPause)
			act(random)
		}
	})
}

// simulate returns how many reads got a value from before a successful Invalidate.
func simulate(t *testing.T, seed uint64, interceptors transport.Interceptors) int64 {
	s := &simulation{interceptors: interceptors, names: []string{"a", "b", "c", "d"}}
	s.members = s.names
	if seed%4 == 2 {
		s.members = s.names[:3]
	}
	if seed%3 == 0 {
		s.staleOnError = time.Minute
	}
	sim.Run(t, sim.Config{Seed: seed, Uneven: &sim.Uneven{}, Faults: sim.Faults{Drop: 0.01 * float64(seed%2)}}, func(w *sim.World) {
		s.World = w
		for _, name := range s.names {
			s.start(w.Join(name))
		}
		for i := range 8 {
			s.repeat(fmt.Sprint("reader", i), 150*time.Millisecond, func(r *rand.Rand) {
				s.read(i%4, r.IntN(2), []time.Duration{time.Minute, 200 * time.Millisecond}[i/4])
			})
		}
		for i := range 3 {
			s.repeat(fmt.Sprint("writer", i), 3*time.Second, func(r *rand.Rand) { _ = s.write(i%2, r.IntN(2), r.IntN(8) == 0) })
		}
		s.repeat("faults", 5*time.Second, s.disturb)
		s.actors.Wait()
		for s.write(0, 0, false) != nil { // the World's time limit fails the test if it never succeeds again
			time.Sleep(time.Second)
		}
		for i := range s.nodes {
			s.read(i, 0, time.Minute)
			s.nodes[i].Load().Close()
		}
	})
	return s.oldReads.Load()
}

func TestNoOldValueAfterInvalidate(t *testing.T) {
	sim.Seeds(t, 10, func(t *testing.T, seed uint64) { require.Zero(t, simulate(t, seed, transport.Interceptors{})) })
}

func TestSimulationFailsWithoutTheSecondRound(t *testing.T) {
	skip := func(ctx context.Context, node, service string, request []byte, next transport.CallFunc) ([]byte, error) {
		if cache.IsSecondRound(request) {
			return cache.Confirmation(), nil
		}
		return next(ctx, node, service, request)
	}
	for seed := uint64(1); seed <= 100; seed++ {
		if simulate(t, seed, transport.Interceptors{Call: skip}) > 0 {
			t.Log("found with seed", seed)
			return
		}
	}
	t.Fatal("no old value was read")
}
