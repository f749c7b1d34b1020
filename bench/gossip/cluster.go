package main

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/parley-go/parley/transport/sim"
)

// An impl is an implementation of membership.
type impl struct {
	name string
	// start starts it on a node that knows one seed, and returns at once. It calls observe
	// when a node becomes a member or fails. It ends with the node.
	start func(node *meter, seed string, observe func(subject string, member bool))
}

// A cluster is a number of nodes of one implementation, and the members that each lists.
type cluster struct {
	world *sim.World
	impl  impl
	names []string
	nodes map[string]*meter

	mu       sync.Mutex
	members  map[string]map[string]bool // by observer and subject
	faulty   map[string]bool            // nodes that are crashed, blocked or lose packets
	side     map[string]int             // of a partition
	failures falseFailures
}

// falseFailures counts the reports that a healthy, reachable node has failed.
type falseFailures struct {
	all       int
	atHealthy int // the node that reports is healthy, too
}

func (f *falseFailures) add(other falseFailures) {
	f.all += other.all
	f.atHealthy += other.atHealthy
}

// simulate starts all nodes of a cluster at once, in a world of its own, and calls f. The
// first node is the seed of the others.
func simulate(t *testing.T, seed uint64, size int, i impl, f func(c *cluster)) (failures falseFailures) {
	sim.Run(t, sim.Config{Seed: seed, Limit: 1000 * time.Hour}, func(w *sim.World) {
		c := &cluster{
			world: w, impl: i, nodes: map[string]*meter{},
			members: map[string]map[string]bool{}, faulty: map[string]bool{}, side: map[string]int{},
		}
		for n := range size {
			c.names = append(c.names, fmt.Sprintf("node-%03d", n))
		}
		for _, name := range c.names {
			c.start(w.Join(name))
		}
		f(c)
		c.mu.Lock()
		defer c.mu.Unlock()
		failures = c.failures
	})
	return failures
}

// start starts one node, which lists no members yet.
func (c *cluster) start(t *sim.Transport) {
	observer, members := t.Local(), map[string]bool{}
	c.mu.Lock()
	c.members[observer] = members
	c.mu.Unlock()
	c.nodes[observer] = &meter{Transport: t, contacts: map[string]bool{}}
	c.impl.start(c.nodes[observer], c.names[0], func(subject string, member bool) {
		c.mu.Lock()
		defer c.mu.Unlock()
		members[subject] = member
		if !member && !c.faulty[subject] && c.side[observer] == c.side[subject] {
			c.failures.all++
			if !c.faulty[observer] {
				c.failures.atHealthy++
			}
		}
	})
}

// setFaulty records whether it is correct to report these nodes as failed.
func (c *cluster) setFaulty(faulty bool, names ...string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, name := range names {
		c.faulty[name] = faulty
	}
}

// choose returns count random nodes, and the others. It never chooses the seed.
func (c *cluster) choose(count int) (chosen, others []string) {
	var names []string
	for _, i := range c.world.Rand("choose").Perm(len(c.names) - 1) {
		names = append(names, c.names[i+1])
	}
	return names[:count:count], append(names[count:], c.names[0])
}

// agree reports whether all observers list all subjects as members, or none does.
func (c *cluster) agree(observers, subjects []string, member bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, observer := range observers {
		for _, subject := range subjects {
			if observer != subject && c.members[observer][subject] != member {
				return false
			}
		}
	}
	return true
}

// waitLimit is the result of a wait whose condition does not come true.
const waitLimit = 2 * time.Minute

// waitUntil returns the time until the condition holds, at most waitLimit.
func (c *cluster) waitUntil(condition func() bool) time.Duration {
	start := time.Now()
	for time.Since(start) < waitLimit {
		time.Sleep(50 * time.Millisecond)
		c.world.Wait()
		if condition() {
			break
		}
	}
	return time.Since(start)
}

// waitComplete returns the time until all nodes list each other, at most waitLimit.
func (c *cluster) waitComplete() time.Duration {
	return c.waitUntil(func() bool { return c.agree(c.names, c.names, true) })
}

// settle waits until all nodes list each other, and then until the cluster is quiet.
func (c *cluster) settle() {
	c.waitComplete()
	time.Sleep(15*time.Second + time.Duration(c.world.Rand("settle").Int64N(int64(5*time.Second))))
}
