// Package vclock_test compares logical clocks.
//
// The Lamport clock is compared with that of hashicorp/serf. Its Witness returns no time, so
// receiving a message takes a Witness and an Increment.
//
// The vector clock is compared with a map of counters that is copied for each message. The
// hybrid clock is compared with a time and a counter behind a mutex. These baselines do not
// validate their input, but they count for the lead.
package vclock_test

import (
	"fmt"
	"maps"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/serf/serf"
	"github.com/parley-go/parley/vclock"
)

// mapClock is a simple vector clock.
type mapClock map[string]uint64

func (c mapClock) merge(d mapClock) {
	for node, counter := range d {
		c[node] = max(c[node], counter)
	}
}

func (c mapClock) compare(d mapClock) vclock.Order {
	var behind, ahead bool
	for node, counter := range c {
		ahead = ahead || counter > d[node]
	}
	for node, counter := range d {
		behind = behind || counter > c[node]
	}
	switch {
	case behind && ahead:
		return vclock.Concurrent
	case behind:
		return vclock.Before
	case ahead:
		return vclock.After
	}
	return vclock.Equal
}

// clockPair contains two concurrent clocks, as parley clocks and as maps. They share no
// strings, as if each was received in a message.
type clockPair struct {
	c, d       vclock.Clock
	mapC, mapD mapClock
}

func newClockPair(n int) clockPair {
	p := clockPair{mapC: mapClock{}, mapD: mapClock{}}
	for i := range n {
		name := func() string { return fmt.Sprintf("node-%02d", i) }
		p.c.Tick(name())
		p.d.Tick(name())
		p.mapC[name()]++
		p.mapD[name()]++
	}
	p.c.Tick("node-00")
	p.mapC["node-00"]++
	p.d.Tick(fmt.Sprintf("node-%02d", n-1))
	p.mapD[fmt.Sprintf("node-%02d", n-1)]++
	return p
}

// runWithClocks runs f for both implementations and different numbers of nodes.
func runWithClocks(b *testing.B, f func(b *testing.B, p clockPair, isParley bool)) {
	for _, n := range []int{3, 8, 64} {
		p := newClockPair(n)
		for _, impl := range []string{"parley", "map"} {
			b.Run(fmt.Sprintf("entries=%d/impl=%s", n, impl), func(b *testing.B) { f(b, p, impl == "parley") })
		}
	}
}

func requireConcurrent(b *testing.B, got vclock.Order) {
	if got != vclock.Concurrent {
		b.Fatalf("got %v", got)
	}
}

func BenchmarkCompare(b *testing.B) {
	runWithClocks(b, func(b *testing.B, p clockPair, isParley bool) {
		if isParley {
			for b.Loop() {
				requireConcurrent(b, p.c.Compare(p.d))
			}
			return
		}
		for b.Loop() {
			requireConcurrent(b, p.mapC.compare(p.mapD))
		}
	})
}

// Send a message: count the event and copy the clock.
func BenchmarkTickAndClone(b *testing.B) {
	runWithClocks(b, func(b *testing.B, p clockPair, isParley bool) {
		if isParley {
			for b.Loop() {
				p.c.Tick("node-01")
				_ = p.c.Clone()
			}
			return
		}
		for b.Loop() {
			p.mapC["node-01"]++
			_ = maps.Clone(p.mapC)
		}
	})
}

// Receive a message with a concurrent clock.
func BenchmarkMerge(b *testing.B) {
	runWithClocks(b, func(b *testing.B, p clockPair, isParley bool) {
		if isParley {
			for b.Loop() {
				c := p.c.Clone()
				c.Merge(p.d)
			}
			return
		}
		for b.Loop() {
			c := maps.Clone(p.mapC)
			c.merge(p.mapD)
		}
	})
}

// lockedHybrid is the algorithm of the paper with a mutex.
type lockedHybrid struct {
	mu      sync.Mutex
	time    int64
	logical uint32
}

func (h *lockedHybrid) now() (int64, uint32) {
	now := time.Now().UnixMicro()
	h.mu.Lock()
	defer h.mu.Unlock()
	if now > h.time {
		h.time, h.logical = now, 0
	} else {
		h.logical++
	}
	return h.time, h.logical
}

// An impl is an operation on one implementation of a clock.
type impl struct {
	name string
	op   func()
}

// compareCallers measures each implementation, first with one caller and then with one for each
// processor.
func compareCallers(b *testing.B, impls []impl) {
	for _, i := range impls {
		b.Run("callers=1/impl="+i.name, func(b *testing.B) {
			for b.Loop() {
				i.op()
			}
		})
	}
	for _, i := range impls {
		b.Run("callers=many/impl="+i.name, func(b *testing.B) {
			b.RunParallel(func(pb *testing.PB) {
				for pb.Next() {
					i.op()
				}
			})
		})
	}
}

func BenchmarkHybridNow(b *testing.B) {
	ours, locked := vclock.NewHybrid(vclock.HybridConfig{}), new(lockedHybrid)
	compareCallers(b, []impl{
		{"parley", func() { ours.Now() }},
		{"mutex", func() { locked.now() }},
	})
}

// Send a message and receive an answer.
func BenchmarkLamport(b *testing.B) {
	var ours vclock.Lamport
	var theirs serf.LamportClock
	compareCallers(b, []impl{
		{"parley", func() {
			if _, err := ours.Observe(ours.Tick()); err != nil {
				panic(err)
			}
		}},
		{"serf", func() {
			theirs.Witness(theirs.Increment())
			theirs.Increment()
		}},
	})
}
