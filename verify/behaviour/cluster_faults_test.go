package behaviour

// This file has the faults that hit the families of several nodes.

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/parley-go/parley/transport/sim"
)

// cut cuts the links from some nodes to others for a while. Cuts may overlap.
func (c *cluster) cut(from, to []string, bothWays bool, length time.Duration) {
	change := func(by int) {
		for _, a := range from {
			for _, b := range to {
				for i, link := range [][2]string{{a, b}, {b, a}} {
					if a == b || i == 1 && !bothWays {
						continue
					}
					c.mu.Lock()
					c.cuts[link] += by
					n := c.cuts[link]
					c.mu.Unlock()
					if n > 0 {
						c.w.Cut(link[0], link[1])
					} else {
						c.w.Mend(link[0], link[1])
					}
				}
			}
		}
	}
	change(1)
	time.Sleep(length)
	change(-1)
}

// degrade sets all links of a node to what they were at first, with a change.
func (c *cluster) degrade(name string, change func(f *sim.Faults)) {
	for _, other := range c.all {
		f := c.network
		if last := c.members[len(c.members)-1]; c.far > 0 && (name == last || other == last) {
			f.Delay = sim.LogNormal(c.far, 0.1)
		}
		change(&f)
		if other != name {
			c.w.Link(name, other).Set(f)
			c.w.Link(other, name).Set(f)
		}
	}
}

// An incident happens to a node for a time. strength is from 0 to 1.
type incident func(node string, length time.Duration, strength float64)

// drawFaults plans up to three faults. Those of the family are twice as likely as the others.
func (c *cluster) drawFaults(own map[string]incident) {
	link := func(change func(f *sim.Faults, strength float64)) incident {
		return func(node string, length time.Duration, strength float64) {
			c.degrade(node, func(f *sim.Faults) { change(f, strength) })
			time.Sleep(length)
			c.degrade(node, func(*sim.Faults) {})
		}
	}
	next := func(node string) []string {
		return []string{c.members[(slices.Index(c.members, node)+1)%len(c.members)]}
	}
	kinds := map[string]incident{
		"crash":           func(n string, d time.Duration, _ float64) { c.restart(n, false, false, d) },
		"crash for good":  func(n string, _ time.Duration, _ float64) { c.retire(n, false) },
		"lost disk":       func(n string, d time.Duration, _ float64) { c.restart(n, false, true, d) },
		"planned restart": func(n string, d time.Duration, _ float64) { c.restart(n, true, false, d) },
		"rolling restart": func(_ string, d time.Duration, _ float64) {
			for _, n := range c.members {
				c.restart(n, true, false, d/time.Duration(len(c.members)))
			}
		},
		"crash of all": func(_ string, d time.Duration, _ float64) {
			var all sync.WaitGroup
			for i, n := range c.members {
				all.Go(func() { c.restart(n, false, false, d/2+d/2*time.Duration(i)/time.Duration(len(c.members))) })
			}
			all.Wait()
		},
		"cut off":              func(n string, d time.Duration, _ float64) { c.cut([]string{n}, c.all, true, d) },
		"cut off from members": func(n string, d time.Duration, _ float64) { c.cut([]string{n}, c.members, true, d) },
		"deaf":                 func(n string, d time.Duration, _ float64) { c.cut(c.all, []string{n}, false, d) },
		"mute":                 func(n string, d time.Duration, _ float64) { c.cut([]string{n}, c.all, false, d) },
		"one link cut":         func(n string, d time.Duration, _ float64) { c.cut([]string{n}, next(n), true, d) },
		"split in halves": func(_ string, d time.Duration, _ float64) {
			c.cut(c.members[:len(c.members)/2], c.members[len(c.members)/2:], true, d)
		},
		"flapping": func(n string, d time.Duration, _ float64) {
			for range 5 {
				c.cut([]string{n}, c.all, true, d/10)
				time.Sleep(d / 10)
			}
		},
		"paused":     func(n string, d time.Duration, _ float64) { c.hold(n, d) },
		"lossy node": link(func(f *sim.Faults, s float64) { f.Drop = 0.02 + s/2 }),
		"slow node": link(func(f *sim.Faults, s float64) {
			f.Delay = sim.LogNormal(time.Duration(20e6*math.Pow(100, s)), 0.2) // 20 ms to 2 s
		}),
		"narrow node": link(func(f *sim.Faults, s float64) { f.Bandwidth = int64(2e6 / math.Pow(100, s)) }),
	}
	var names []string
	for name := range kinds {
		names = append(names, name)
	}
	for name, f := range own {
		names = slices.DeleteFunc(names, func(n string) bool { return n == name })
		kinds[name] = f
		if f != nil { // nil says that the fault does not apply
			names = append(names, name, name)
		}
	}
	slices.Sort(names)
	for range pick(c.situation, 0, 1, 1, 1, 2, 2, 3) {
		kind, node, strength := pick(c.situation, names...), pick(c.situation, c.members...), c.Float64()
		names = slices.DeleteFunc(names, func(n string) bool { return n == kind })
		at, length := c.span(time.Second, 10*time.Second), c.span(300*time.Millisecond, 25*time.Second)
		if c.chance(0.12) {
			length = c.span(30*time.Second, 3*time.Minute)
		}
		if c.leader != nil && c.chance(0.6) {
			node = "leader"
		} else if c.leader != nil {
			node = "follower"
		}
		c.say("%s (%s, strength %.2f) at %v for %v", kind, node, strength, at, length)
		c.calm = max(c.calm, at+length)
		c.plan = append(c.plan, func() {
			time.Sleep(at)
			if role := node; c.leader != nil {
				node = c.leader()
				if role == "follower" || !slices.Contains(c.members, node) {
					node = next(node)[0]
				}
			}
			kinds[kind](node, length, strength)
		})
	}
}

func (c *cluster) hold(node string, length time.Duration) {
	m := c.machines[node]
	m.busy <- struct{}{}
	defer func() { <-m.busy }()
	if m.process.Load() != nil {
		c.w.Pause(node)
		time.Sleep(length)
		c.w.Resume(node)
	}
}

// slowDisk lets each write take from 10 ms to 100 s.
func (c *cluster) slowDisk(node string, length time.Duration, strength float64) {
	usual := c.machines[node].delay.Swap(int64(10e6 * math.Pow(10_000, strength)))
	time.Sleep(length)
	c.machines[node].delay.Store(usual)
}

func (c *cluster) drawDisks() {
	if c.chance(0.5) {
		delay := c.span(time.Millisecond, 30*time.Millisecond)
		c.say("disks take %v", delay)
		for _, m := range c.machines {
			m.delay.Store(int64(delay))
		}
	}
}
