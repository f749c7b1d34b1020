package replicate_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/crdt/replicate"
	"github.com/parley-go/parley/gossip"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
	"github.com/parley-go/parley/vclock"
)

// These tests take the recipes of the package comment and the Examples through faults.

// repairTime is long enough for all nodes to ask each other for what they have missed.
const repairTime = 30 * time.Second

// startWithDisks starts all peers, and waits until they are ready.
func (c *cluster[S]) startWithDisks() {
	c.config.StrictReady = true
	for _, name := range c.config.Peers {
		c.disks[name] = raft.NewMemoryStorage()
	}
	c.startAndWait(c.config.Peers...)
}

func (c *cluster[S]) startAndWait(names ...string) {
	c.start(names...)
	for _, name := range names {
		c.NoError(c.nodes[name].Ready(c.within(time.Minute)))
	}
}

func (c *cluster[S]) copyDisk(name string) raft.Storage {
	return c.disks[name].(*raft.MemoryStorage).Clone()
}

func (c *cluster[S]) restoreDisk(name string, backup raft.Storage) {
	c.crash(name)
	c.disks[name], c.config.Restored = backup, true
	c.startAndWait(name)
	c.config.Restored = false
}

// A presenceSite runs Example_presence on a, b and c. Each node has one user.
type presenceSite struct {
	sets
	gossips map[string]*gossip.Cluster
	userOf  map[string]string
}

func runPresence(t *testing.T, test func(p presenceSite)) {
	runSets(t, func(c sets) {
		c.config.StrictReady = true
		p := presenceSite{c, map[string]*gossip.Cluster{}, map[string]string{}}
		for _, name := range c.config.Peers {
			p.boot(c.Join(name))
		}
		p.connect("a", "ann")
		p.connect("b", "ben")
		p.connect("c", "cem")
		p.requireOnline("a", "ann", "ben", "cem")
		test(p)
	})
}

func (p presenceSite) boot(t *sim.Transport) {
	members := must(gossip.Start(gossip.Config{Transport: t, Seeds: p.config.Peers}))
	context.AfterFunc(t.Context(), func() { _ = members.Close() })
	config := p.config
	config.Transport = t
	p.gossips[t.Local()], p.nodes[t.Local()] = members, must(replicate.Start(p.newValue, config))
}

// connect gives a node that has just started its user.
func (p presenceSite) connect(node, user string) {
	p.NoError(forgetUsers(p.within(time.Minute), p.nodes[node], node))
	p.userOf[node] = user
	p.publish(node)
}

func (p presenceSite) publish(node string) {
	p.NoError(publishUsers(p.ctx, p.nodes[node], node, map[string]bool{p.userOf[node]: true}))
}

func (p presenceSite) members(node string) []string {
	return namesOf(slices.Collect(p.gossips[node].Members()))
}

func (p presenceSite) requireOnline(node string, want ...string) {
	p.T().Helper()
	p.sleep(repairTime)
	p.Equal(want, must(onlineUsers(p.ctx, p.nodes[node], p.members(node))))
}

func (p presenceSite) sweepFor(node string, d time.Duration) {
	var s sweeper
	p.NoError(s.sweep(p.ctx, p.nodes[node], p.members(node), time.Now()))
	p.NoError(s.sweep(p.ctx, p.nodes[node], p.members(node), time.Now().Add(d)))
}

func TestPresenceSurvivesACrashAtEachStepOfLeaving(t *testing.T) {
	runPresence(t, func(p presenceSite) {
		steps := []func() error{
			func() error { return p.nodes["c"].Delete(p.ctx, "c") },
			func() error { return p.nodes["c"].Wait(p.ctx, 1) },
			func() error { return p.gossips["c"].Leave(p.ctx) },
		}
		for done := range len(steps) + 1 {
			for _, step := range steps[:done] {
				p.NoError(step())
			}
			p.crash("c")
			p.requireOnline("a", "ann", "ben")
			p.Restart("c", p.boot)
			p.connect("c", fmt.Sprint("user ", done))
			p.requireOnline("b", "ann", "ben", p.userOf["c"])
		}
		p.userOf["c"] = "ann" // with a second device
		p.publish("c")
		p.requireOnline("b", "ann", "ben")
	})
}

func TestPresenceReturnsAfterADayApart(t *testing.T) {
	runPresence(t, func(p presenceSite) {
		stayApart := func(d time.Duration) {
			p.Partition([]string{"a", "b"}, []string{"c"})
			p.sleep(90 * time.Second)
			p.requireOnline("c", "cem")
			for _, name := range p.config.Peers {
				p.sweepFor(name, d)
			}
			p.Heal()
		}
		stayApart(23 * time.Hour)
		p.requireOnline("a", "ann", "ben", "cem")

		stayApart(24 * time.Hour)
		p.requireOnline("a") // each side has deleted the users of the other
		for _, name := range p.config.Peers {
			p.publish(name)
		}
		p.requireOnline("a", "ann", "ben", "cem")
		p.requireEqualBytes("a", "b", "c")

		before := p.encodings("a")
		p.publish("a")
		p.Equal(before, p.encodings("a"), "the periodic call adds nothing")
	})
}

func TestFeatureFlagKeepsItsLatestSetting(t *testing.T) {
	runCluster(t, sim.Config{}, crdt.NewLWWRegister[Rollout], func(c *cluster[featureFlag]) {
		setPercent := func(node string, skew time.Duration, percent int) {
			clock := vclock.NewHybrid(vclock.HybridConfig{Now: func() time.Time { return time.Now().Add(skew) }})
			c.NoError(setRollout(c.ctx, c.nodes[node], clock, "checkout", Rollout{Percent: percent}))
		}
		percentAt := func(node string) int { return must(rolloutOf(c.ctx, c.nodes[node], "checkout")).Percent }
		requirePercent := func(want int, after string) {
			c.sleep(repairTime)
			for _, node := range c.config.Peers {
				c.Equal(want, percentAt(node), "%s after %s", node, after)
			}
		}
		c.startWithDisks()
		c.Partition([]string{"a"}, []string{"b"}, []string{"c"})
		setPercent("a", 0, 20)
		backup := c.copyDisk("a")
		c.sleep(time.Second)
		setPercent("b", 0, 30)
		c.crash("b")
		c.sleep(time.Second)
		c.Equal(10, percentAt("c"), "the default")
		c.Heal()
		c.startAndWait("b")
		requirePercent(30, "a crash before the setting was sent")

		setPercent("c", -time.Hour, 0)
		requirePercent(0, "a setting on a node whose clock is behind")
		for _, node := range c.config.Peers {
			c.crash(node)
			c.disks[node] = raft.NewMemoryStorage()
			c.startAndWait(node)
			c.Zero(percentAt(node), "in a rollout with new disks")
		}

		c.NoError(c.nodes["b"].Delete(c.ctx, "checkout"))
		c.restoreDisk("a", backup)
		requirePercent(10, "a deletion and a restore")
	})
}

// The node c has a release whose flags have another field. Only a has a Storage.
func TestFeatureFlagGainsAFieldInTwoRollouts(t *testing.T) {
	type newRollout struct {
		Percent        int
		Regions, Plans []string
	}
	runCluster(t, sim.Config{}, crdt.NewLWWRegister[Rollout], func(c *cluster[featureFlag]) {
		config := c.config
		config.Transport = c.Join("c")
		upgraded := must(replicate.Start(crdt.NewLWWRegister[newRollout], config))
		defer upgraded.Close()
		c.disks["a"] = raft.NewMemoryStorage()
		c.startAndWait("a", "b")
		c.NoError(upgraded.Ready(c.within(time.Minute)))
		clock := vclock.NewHybrid(vclock.HybridConfig{})
		set := func(name string, r newRollout) {
			c.NoError(upgraded.Update(c.ctx, name, func(f *crdt.LWWRegister[newRollout]) { f.Set(clock.Now(), r) }))
			c.sleep(repairTime)
		}
		set("checkout", newRollout{Percent: 50})
		c.Equal(50, must(rolloutOf(c.ctx, c.nodes["a"], "checkout")).Percent)

		tooEarly := newRollout{Plans: []string{"free"}}
		set("checkout", tooEarly)
		set("search", tooEarly)
		for _, node := range []string{"a", "b"} {
			c.Equal(50, must(rolloutOf(c.ctx, c.nodes[node], "checkout")).Percent, "the last setting that it can read")
			c.Contains(c.nodes[node].Status().Undecodable, "checkout")
			_, err := rolloutOf(c.ctx, c.nodes[node], "search")
			c.Error(err, "the default would turn the feature on")
		}
	})
}

// A new release on b keeps all months, but a still deletes them.
func TestCountersByMonthKeepWhatEveryReleaseKeeps(t *testing.T) {
	runCluster(t, sim.Config{}, crdt.NewGCounter, func(c *cluster[*crdt.GCounter]) {
		c.startWithDisks()
		for month := time.January; month <= time.March; month++ {
			now := time.Date(2027, month, 1, 0, 0, 0, 0, time.UTC)
			c.NoError(countView(c.ctx, c.nodes["b"], now))
			c.NoError(deleteOldMonths(c.ctx, c.nodes["a"], now))
			c.sleep(time.Second)
		}
		c.Equal([]string{"views/2027-02", "views/2027-03"}, slices.Sorted(c.nodes["b"].Names()))
	})
}

func TestCountersByMonthKeepTheLastTwoMonths(t *testing.T) {
	runCluster(t, sim.Config{}, crdt.NewGCounter, func(c *cluster[*crdt.GCounter]) {
		endOf := func(month time.Month) time.Time { return time.Date(2027, month+1, 0, 23, 59, 0, 0, time.UTC) }
		count := func(month time.Month, nodes ...string) {
			for _, node := range nodes {
				c.NoError(countView(c.ctx, c.nodes[node], endOf(month)))
				c.NoError(deleteOldMonths(c.ctx, c.nodes[node], endOf(month)))
			}
		}
		requireCounts := func(want map[string]uint64) {
			c.sleep(repairTime)
			for _, node := range c.nodes {
				got := map[string]uint64{}
				for name := range node.Names() {
					c.NoError(node.View(c.ctx, name, func(n *crdt.GCounter) { got[name] = n.Value() }))
				}
				c.Equal(want, got)
			}
		}
		c.startWithDisks()
		c.NoError(c.nodes["a"].Update(c.ctx, "clicks", func(n *crdt.GCounter) { n.Add(7) }))
		count(time.January, "a", "b", "c")
		count(time.February, "a", "b", "c")
		backup := c.copyDisk("a")

		c.Partition([]string{"a", "b"}, []string{"c"})
		count(time.February, "a", "c")
		count(time.March, "a", "b")
		c.NoError(countView(c.ctx, c.nodes["c"], endOf(time.March)))
		c.crash("c") // before it has deleted January, or sent its counts
		c.Heal()
		c.startAndWait("c")
		requireCounts(map[string]uint64{"clicks": 7, "views/2027-02": 5, "views/2027-03": 3})

		c.restoreDisk("a", backup)
		count(time.February, "a") // its clock is behind
		requireCounts(map[string]uint64{"clicks": 7, "views/2027-02": 6, "views/2027-03": 3})
	})
}

func TestStoreIsAddedInTwoRollouts(t *testing.T) {
	runSets(t, func(c sets) {
		c.config.StrictReady = true
		for _, name := range c.config.Peers {
			c.Join(name) // the release without a Store
		}
		for i, name := range c.config.Peers {
			c.Crash(name)
			c.start(name)
			if i < 2 {
				c.Error(c.nodes[name].Ready(c.within(repairTime)), "a first rollout that waited would never end")
			}
		}
		for i, name := range c.config.Peers {
			c.crash(name)
			c.start(name)
			c.crash(name) // before it is ready
			c.startAndWait(name)
			c.add(name, "upgraded", name)
			c.NoError(c.nodes[name].Wait(c.within(time.Minute), 2))
			c.Equal(c.config.Peers[:i+1], c.elements(name, "upgraded"))
		}
		c.requireEqualBytes("a", "b", "c")
	})
}
