package cache_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/cache"
	"github.com/parley-go/parley/transport/sim"
)

// An absence simulates the invalidations that the main guarantee leaves out, because a running node is
// not in the list of their caller. One node is away while any node invalidates keys, and other nodes
// restart. The lists change at different times. Once they agree, no node may return an old value.
type absence struct {
	*sim.World
	random  *rand.Rand
	names   []string
	nodes   map[string]*cache.Cache
	lists   map[string][]string
	version atomic.Int64 // of all keys
}

const absenceKeys = 6

func TestNoOldValueAfterAnAbsence(t *testing.T) {
	sim.Seeds(t, 12, func(t *testing.T, seed uint64) {
		sim.Run(t, sim.Config{Seed: seed, Uneven: &sim.Uneven{MaxDelay: 100 * time.Millisecond}}, func(w *sim.World) {
			s := &absence{World: w, random: w.Rand("test"), nodes: map[string]*cache.Cache{}, lists: map[string][]string{}}
			s.names = []string{"a", "b", "c", "d", "e", "f"}[:[]int{3, 3, 4, 6}[seed%4]]
			for _, name := range s.names {
				s.start(w.Join(name), s.names)
			}
			for range 2 {
				s.simulate()
			}
		})
	})
}

func (s *absence) start(t *sim.Transport, members []string) {
	load := func(context.Context, string) ([]byte, error) { return fmt.Append(nil, s.version.Load()), nil }
	node := must(cache.Start(cache.Config{Load: load, TTL: time.Hour, Transport: t, Members: members}))
	context.AfterFunc(t.Context(), func() { node.Close() })
	s.nodes[t.Local()] = node
	s.lists[t.Local()] = members
}

func without(names []string, name string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(other string) bool { return other == name })
}

func (s *absence) anyOf(names []string) string { return names[s.random.IntN(len(names))] }

func (s *absence) simulate() {
	s.requireNewValues(17) // makes the keys hot
	away := s.anyOf(s.names)
	present := without(s.names, away)
	writers := s.names
	switch s.random.IntN(3) {
	case 0:
		s.Logf("%s stalls, and keeps its list", away)
		s.Pause(away)
		writers = present
	case 1:
		s.Logf("%s is cut off", away)
		s.Partition([]string{away}, present)
		s.announce([]string{away})
	default:
		s.Logf("%s restarts without its members", away)
		s.Crash(away)
		s.start(s.Restart(away, nil), []string{away})
	}

	writer := s.anyOf(writers)
	if s.random.IntN(2) == 0 {
		s.announce(present)
		s.invalidate(writer)
	} else {
		s.invalidate(writer)
		s.announce(present)
	}
	if writer != away {
		for range s.random.IntN(3) {
			s.restart(writer, present)
		}
	}

	s.read(present, 17, func(string, string, string) {})
	s.Resume(away)
	s.Heal()
	s.whileReading(s.completeLists)
	time.Sleep(3 * time.Second)
	s.requireNewValues(1)
}

// announce gives a list to the nodes in it, one after the other.
func (s *absence) announce(members []string) {
	for _, i := range s.random.Perm(len(members)) {
		pause(s.random, 300*time.Millisecond)
		s.setMembers(members[i], members)
	}
}

// completeLists lets each node learn the members that it lacks, one at a time.
func (s *absence) completeLists() {
	for _, i := range s.random.Perm(len(s.names) * len(s.names)) {
		node, member := s.names[i/len(s.names)], s.names[i%len(s.names)]
		if !slices.Contains(s.lists[node], member) {
			s.setMembers(node, append(slices.Clone(s.lists[node]), member))
			pause(s.random, 600*time.Millisecond)
		}
	}
}

func (s *absence) setMembers(node string, members []string) {
	s.lists[node] = members
	require.NoError(s.T(), s.nodes[node].SetMembers(members))
}

func (s *absence) invalidate(writer string) {
	s.version.Add(1)
	keys := make([]string, absenceKeys+s.random.IntN(2)*100) // a short or a long backlog
	for i := range keys {
		keys[i] = strconv.Itoa(i)
	}
	if s.random.IntN(6) == 0 {
		s.Logf("%s invalidates all keys: %v", writer, s.nodes[writer].InvalidateAll(s.T().Context()))
	} else {
		s.Logf("%s invalidates %d keys: %v", writer, len(keys), s.nodes[writer].Invalidate(s.T().Context(), keys...))
	}
}

func (s *absence) restart(name string, members []string) {
	s.Crash(name)
	s.announce(without(members, name))
	pause(s.random, 5*time.Second)
	s.start(s.Restart(name, nil), members)
	if s.random.IntN(2) == 0 { // otherwise the others learn of it together with the absent node
		s.announce(members)
	}
}

// read reads each key on each of the nodes so many times.
func (s *absence) read(names []string, times int, got func(node, key, value string)) {
	var readers sync.WaitGroup
	for _, name := range names {
		for i := range absenceKeys {
			readers.Go(func() {
				key := strconv.Itoa(i)
				for range times {
					item, err := s.nodes[name].Get(s.T().Context(), key)
					assert.NoError(s.T(), err)
					got(name, key, string(item.Value))
				}
			})
		}
	}
	readers.Wait()
}

func (s *absence) whileReading(f func()) {
	var readers sync.WaitGroup
	var isDone atomic.Bool
	for _, name := range s.names {
		readers.Go(func() {
			for !isDone.Load() {
				s.read([]string{name}, 1, func(string, string, string) {})
				time.Sleep(100 * time.Millisecond)
			}
		})
	}
	defer readers.Wait()
	defer isDone.Store(true)
	f()
}

func (s *absence) requireNewValues(times int) {
	s.read(s.names, times, func(node, key, value string) {
		assert.Equal(s.T(), fmt.Sprint(s.version.Load()), value, "key %s on %s", key, node)
	})
	if s.T().Failed() {
		s.T().FailNow()
	}
}

// b invalidates before it has ever listed a, and c keeps a copy from a. Then b lists and removes a
// without reaching it.
func TestRepeatedAbsenceLeavesNoOldCopy(t *testing.T) {
	present, all := []string{"b", "c"}, []string{"a", "b", "c"}
	for removals := range 3 {
		runCluster(t, cache.Config{TTL: time.Hour}, func(t *testing.T, c *cluster) {
			c.get(c.a)
			c.Crash("b")
			c.b = must(cache.Start(cache.Config{Load: c.load, TTL: time.Hour, Transport: c.Restart("b", nil), Members: present}))
			defer c.b.Close()
			c.Cut("b", "a")
			require.NoError(t, c.change(c.b))
			for range 20 {
				require.Equal(t, "0", c.get(c.c))
			}
			for range removals {
				require.NoError(t, c.b.SetMembers(all))
				c.pass(time.Second)
				require.NoError(t, c.b.SetMembers(present))
			}
			c.Heal()
			require.NoError(t, c.b.SetMembers(all))
			c.pass(5 * time.Second)
			require.Equal(t, "1", c.get(c.c), "after %d removals", removals)
		})
	}
}
