package replicate_test

import (
	"testing"
	"time"

	"github.com/parley-go/parley/crdt/replicate"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

// timeClose closes a node, and returns how long that took.
func (c sets) timeClose(node string) (time.Duration, error) {
	began := time.Now()
	err := c.nodes[node].Close()
	return time.Since(began), err
}

func (c sets) cutOffA() { c.Partition([]string{"a"}, []string{"b", "c"}) }

func TestCloseHandsTheLastUpdatesOver(t *testing.T) {
	runSets(t, func(c sets) {
		c.start("a", "b", "c")
		c.crash("c")
		c.Link("a", "b").Set(sim.Faults{Delay: sim.Constant(100 * time.Millisecond)})
		c.cutOffA()
		c.add("a", "cart", "milk")
		c.sleep(200 * time.Millisecond)
		c.Heal()
		c.NoError(c.nodes["a"].Close())
		c.Equal([]string{"milk"}, c.elements("b", "cart"))
	})
}

func TestCloseReportsUpdatesThatNoPeerHas(t *testing.T) {
	runSets(t, func(c sets) {
		c.start("a", "b", "c")
		c.add("a", "cart", "milk")
		c.NoError(c.nodes["a"].Wait(c.ctx, 1))
		c.cutOffA()
		c.add("a", "cart", "tea")
		c.NoError(c.nodes["a"].Delete(c.ctx, "old"))
		took, err := c.timeClose("a")
		c.ErrorContains(err, "no peer has confirmed the last 2 of its updates")
		c.Equal(2*time.Second, took)
		took, err = c.timeClose("a")
		c.Error(err, "the second call")
		c.Zero(took)
	})
}

func TestCloseFailsAtOnceIfNoPeerCanAnswer(t *testing.T) {
	for reason, isolate := range map[string]func(sets){
		"the node has no peers": func(c sets) { c.NoError(c.nodes["a"].SetPeers(nil)) },
		"transport: closed":     func(c sets) { c.Crash("a") },
	} {
		t.Run(reason, func(t *testing.T) {
			runSets(t, func(c sets) {
				c.start("a")
				c.add("a", "cart", "milk")
				isolate(c)
				took, err := c.timeClose("a")
				c.ErrorContains(err, reason)
				c.Zero(took)
			})
		})
	}
}

func TestCloseDoesNotWaitIfNothingCanBeLost(t *testing.T) {
	for name, prepare := range map[string]func(sets){
		"no update": func(c sets) {
			c.start("a", "b", "c")
			c.add("b", "cart", "milk")
		},
		"a Storage": func(c sets) {
			c.disks["a"] = raft.NewMemoryStorage()
			c.start("a", "b", "c")
			c.add("a", "cart", "milk")
		},
		"Wait has returned": func(c sets) {
			c.start("a", "b", "c")
			c.add("a", "cart", "milk")
			c.NoError(c.nodes["a"].Wait(c.ctx, 1))
		},
		"a repair has seen the update on a peer": func(c sets) {
			c.start("a", "b", "c")
			c.add("a", "cart", "milk")
			c.sleep(5 * time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			runSets(t, func(c sets) {
				prepare(c)
				c.cutOffA()
				took, err := c.timeClose("a")
				c.NoError(err)
				c.Zero(took)
			})
		})
	}
}

func TestClosingStoreAcceptsNoUpdate(t *testing.T) {
	runSets(t, func(c sets) {
		c.start("a")
		c.add("a", "cart", "milk")
		closed := make(chan error)
		go func() { closed <- c.nodes["a"].Close() }()
		c.sleep(time.Second)
		c.ErrorIs(c.nodes["a"].Update(c.ctx, "cart", adding("tea")), replicate.ErrClosed)
		c.ErrorIs(c.nodes["a"].Delete(c.ctx, "cart"), replicate.ErrClosed)
		c.ErrorContains(<-closed, "the last 1 of its updates")
	})
}
