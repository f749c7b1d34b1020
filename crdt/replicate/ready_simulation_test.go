package replicate_test

import (
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

// An arrival says how a node joins a cluster whose data is on node a.
type arrival struct {
	name          string
	configPeers   []string
	hasOldDisk    bool
	updatesFirst  bool          // before its first list
	firstList     time.Duration // after its start
	incompleteFor time.Duration // how long its list lacks node a
}

// drawArrival draws only what the guarantee of Ready covers.
func drawArrival(random *rand.Rand, name string) arrival {
	a := arrival{name: name, hasOldDisk: random.IntN(3) == 0}
	a.firstList = time.Duration(random.Int64N(int64(12 * time.Second)))
	if random.IntN(4) > 0 {
		a.configPeers = []string{name}
	}
	switch random.IntN(4) {
	case 0:
		a.updatesFirst = true
	case 1, 2:
		a.incompleteFor = time.Duration(random.Int64N(int64(4900 * time.Millisecond)))
	}
	return a
}

func TestSimulationIsReadyOnlyWithTheData(t *testing.T) {
	sim.Seeds(t, 60, func(t *testing.T, seed uint64) {
		runSets(t, func(c sets) {
			random := rand.New(rand.NewPCG(seed, 0))
			newcomers := []string{"b", "c", "d"}[:1+random.IntN(3)]
			var arrivals []arrival
			for _, name := range newcomers {
				arrivals = append(arrivals, drawArrival(random, name))
			}
			c.T().Logf("%+v", arrivals)
			c.prepareArrivals(arrivals)
			delay := sim.Constant(time.Duration(random.Int64N(int64(300 * time.Millisecond))))
			for _, name := range newcomers {
				c.Link("a", name).Set(sim.Faults{Delay: delay})
			}
			c.NoError(c.nodes["a"].SetPeers(newcomers))
			if random.IntN(2) == 0 {
				c.add("a", "other", "tea") // the newcomers get this part of the data at once
			}
			var arriving sync.WaitGroup
			for _, a := range arrivals {
				arriving.Go(func() { c.arrive(a, newcomers) })
			}
			arriving.Wait()
		})
	})
}

// prepareArrivals starts node a with the value "cart", and the other nodes without it.
func (c sets) prepareArrivals(arrivals []arrival) {
	c.config.Peers = []string{"a"}
	c.start("a")
	c.setPeers("a")
	c.add("a", "cart", "milk")
	for _, a := range arrivals {
		c.config.Peers = a.configPeers
		if a.hasOldDisk {
			c.startFromDisk(a.name)
		} else {
			c.start(a.name)
		}
		if a.updatesFirst {
			c.add(a.name, "started", a.name)
		}
	}
}

// startFromDisk starts a node whose Storage has an update of an earlier run.
func (c sets) startFromDisk(name string) {
	c.disks[name] = raft.NewMemoryStorage()
	c.start(name)
	c.add(name, "old", name)
	c.crash(name)
	c.start(name)
}

// arrive gives a node its lists, and checks each answer of Ready.
func (c sets) arrive(a arrival, newcomers []string) {
	node := c.nodes[a.name]
	hasData := func() bool { return slices.Contains(slices.Collect(node.Names()), "cart") }
	time.Sleep(a.firstList)
	if a.incompleteFor > 0 {
		assert.NoError(c.T(), node.SetPeers(newcomers))
		incomplete := c.within(a.incompleteFor)
		mustWait := len(newcomers) > 1 && !a.hasOldDisk
		if mustWait && node.Ready(incomplete) == nil {
			assert.True(c.T(), hasData(), "%s is ready with an incomplete list", a.name)
		}
		<-incomplete.Done()
	}
	assert.NoError(c.T(), node.SetPeers(append([]string{"a"}, newcomers...)))
	assert.NoError(c.T(), node.Ready(c.within(4*time.Second)), a.name)
	assert.True(c.T(), hasData(), "%s is ready", a.name)
}
