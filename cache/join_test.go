package cache_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/cache"
	"github.com/parley-go/parley/transport/sim"
)

func TestMemberThatJoinsDuringAnInvalidationKeepsNoOldValue(t *testing.T) {
	runCluster(t, cache.Config{}, func(t *testing.T, c *cluster) {
		for _, node := range c.nodes() {
			require.NoError(t, node.SetMembers([]string{"a", "b"}))
		}
		c.get(c.a)
		c.Hold("b", "a")
		result := make(chan error, 1)
		go func() { result <- c.change(c.b) }()
		c.Wait()
		require.NoError(t, c.b.SetMembers([]string{"a", "b", "c"}))
		require.NoError(t, c.c.SetMembers([]string{"a", "b", "c"}))
		c.pass(loadTime)
		for range 20 {
			require.Equal(t, "0", c.get(c.c))
		}
		c.Release("b", "a")
		require.NoError(t, <-result)
		c.requireEverywhere("1")
	})
}

func TestSecondRoundDoesNotWaitAgainForASilentMember(t *testing.T) {
	runCluster(t, cache.Config{}, func(t *testing.T, c *cluster) {
		c.pass(2 * time.Second)
		c.Cut("a", "b")
		began := c.Elapsed()
		require.Error(t, c.change(c.a))
		require.Less(t, c.Elapsed()-began, 1200*time.Millisecond)
	})
}

// The fourth node is replaced at random times, while a and b invalidate and their links stall.
func TestNoOldValueWhileMembersJoin(t *testing.T) {
	sim.Seeds(t, 4, func(t *testing.T, seed uint64) {
		s := &simulation{names: []string{"a", "b", "c", "d"}}
		s.members = slices.Clone(s.names)
		sim.Run(t, sim.Config{Seed: seed}, func(w *sim.World) {
			s.World = w
			for _, name := range s.names {
				s.start(w.Join(name))
			}
			for i := range 2 {
				s.repeat(fmt.Sprint("writer", i), time.Second, func(r *rand.Rand) { _ = s.write(i, r.IntN(2), r.IntN(8) == 0) })
				s.repeat(fmt.Sprint("link", i), 100*time.Millisecond, func(r *rand.Rand) { s.stallLinkFrom(i, r) })
			}
			s.repeat("reader", 200*time.Millisecond, func(r *rand.Rand) { s.read(r.IntN(3), r.IntN(2), time.Minute) })
			s.repeat("bursts", 200*time.Millisecond, func(r *rand.Rand) { s.readInBurst(3, r.IntN(2)) })
			s.repeat("joins", 2*time.Second, s.replaceFourthNode)
			s.actors.Wait()
			for i := range s.nodes {
				s.nodes[i].Load().Close()
			}
		})
		require.Zero(t, s.oldReads.Load())
	})
}

// stallLinkFrom holds the messages to one of the lasting nodes, for less than PeerTimeout.
func (s *simulation) stallLinkFrom(node int, random *rand.Rand) {
	from, to := s.names[node], s.names[(node+1+random.IntN(2))%3]
	s.Hold(from, to)
	pause(random, 900*time.Millisecond)
	s.Release(from, to)
}

// readInBurst reads so often that the node keeps a copy.
func (s *simulation) readInBurst(node, key int) {
	var reads sync.WaitGroup
	for range 16 {
		reads.Go(func() { s.read(node, key, time.Minute) })
	}
	reads.Wait()
}

// replaceFourthNode keeps the condition of Invalidate: a node leaves its own list before those of the
// others, and they list a new node before it starts. The old node still confirms invalidations for a while.
func (s *simulation) replaceFourthNode(random *rand.Rand) {
	old := s.nodes[3].Load()
	assert.NoError(s.T(), old.SetMembers(s.names[:3]))
	joining := s.Join(fmt.Sprint("d", random.Uint64()))
	s.members[3] = joining.Local()
	for i := range 3 {
		assert.NoError(s.T(), s.nodes[i].Load().SetMembers(s.members))
	}
	s.nodes[3].Store(s.newNode(joining))
	s.actors.Go(func() {
		pause(s.Rand("close", joining.Local()), 3*time.Second)
		old.Close()
	})
}
