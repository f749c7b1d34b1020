package quorum_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/transport/sim"
)

const writesStay = `invariant "an acknowledged write stays"`

// beginWriteToA starts to write "new" through the node "writer", and returns when only a has that value.
// The writer does not reach c, and withhold keeps the write from b.
func (c *world) beginWriteToA(withhold func(from, to string)) <-chan error {
	c.put("a", "k", "old")
	c.wait(time.Second)
	c.Cut("writer", "c")
	c.Link("writer", "a").Set(sim.Faults{Delay: sim.Constant(10 * time.Millisecond)})
	written := make(chan error, 1)
	go func() {
		_, err := c.stores["writer"].Put(c.T().Context(), "k", []byte("new"), quorum.Version{})
		written <- err
	}()
	time.Sleep(12 * time.Millisecond) // the writer has read the version
	withhold("writer", "b")
	eventually(c.T(), "a has the write", func() bool { return c.stored("a", "k") == "new" })
	return written
}

// The reader has the answer of a when that record is damaged. Its read takes 1.6 s, and so does its write-back.
func TestAReadReturnsNothingOlderThanASlowReadBeforeIt(t *testing.T) {
	simulate(t, quorum.Config{}, func(t *testing.T, c *world) {
		c.join("writer", "reader")
		c.Cut("reader", "c")
		c.Link("reader", "b").Set(sim.Faults{Delay: sim.Constant(1600 * time.Millisecond)})
		c.beginWriteToA(c.Cut)
		time.AfterFunc(30*time.Millisecond, func() {
			c.damage("k", "a")
			_, _ = c.stores["a"].Get(t.Context(), "k", quorum.Read{R: 3}) // finds the damage
		})
		first, _ := c.stores["reader"].Get(t.Context(), "k")
		c.Partition([]string{"b"}, []string{"a", "c"})
		if later := c.get("c", "k"); text(first.Siblings) == "new" {
			require.Equal(t, "new", later)
		}
	})
}

// a acknowledges a write, and its record is damaged. b reads the old record for the healer, stores the write,
// learns the new incarnation of a, and only then answers the healer.
func TestASlowAnswerToTheHealerLosesNoAcknowledgedWrite(t *testing.T) {
	simulate(t, quorum.Config{}, func(t *testing.T, c *world) {
		c.join("writer")
		written := c.beginWriteToA(c.Hold)
		c.Link("b", "a").Set(sim.Faults{Delay: sim.Constant(60 * time.Millisecond)})
		incarnation := c.nodes["a"].Status().Incarnation
		c.damage("k", "a")
		go func() { _, _ = c.stores["a"].Get(t.Context(), "k", quorum.Read{R: 3}) }() // finds the damage
		eventually(t, "a begins an incarnation", func() bool { return c.nodes["a"].Status().Incarnation != incarnation })
		delay := &c.faultsOf("b").nextResultDelay
		delay.Store(int64(300 * time.Millisecond))
		eventually(t, "b reads for the healer", func() bool { return delay.Load() == 0 })
		c.Release("writer", "b")
		require.NoError(t, <-written)
		c.Cut("a", "writer")
		eventually(t, "a has healed", func() bool { return c.nodes["a"].Stats().Healed > 0 })
		c.Partition([]string{"b"}, []string{"a", "c"})
		require.Equal(t, "new", c.get("c", "k"), writesStay)
	})
}

func TestHealingFailsNoCallForOtherKeys(t *testing.T) {
	simulate(t, quorum.Config{}, func(t *testing.T, c *world) {
		c.put("a", "k", "old")
		c.wait(time.Second)
		c.stop("b", false)
		c.put("a", "k", "new") // so that b has no equal copy
		c.isolate("c")
		c.damage("k", "a")
		_, _ = c.stores["a"].Get(t.Context(), "k", quorum.Read{R: 3}) // finds the damage
		c.stop("c", true)
		c.restart("b")
		c.wait(time.Second)
		for range 100 {
			c.put("b", "other", "v")
			time.Sleep(20 * time.Millisecond)
		}
		require.Equal(t, 1, c.nodes["a"].Stats().Damaged)
	})
}

// Of five owners, only a and e have the tombstone, and that of a is damaged. The healer has the old value from
// b, c and d, and waits for e. Meanwhile those copy the tombstone, and a settles. Then a hears no more reports.
func TestAHealedTombstoneBringsNoValueBackWhileTheMarksMove(t *testing.T) {
	for _, settling := range []time.Duration{180 * time.Millisecond, 200 * time.Millisecond, 220 * time.Millisecond} {
		t.Run(settling.String(), func(t *testing.T) {
			sim.Run(t, sim.Config{Seed: 1, Faults: nearLinks}, func(w *sim.World) { healWhileTheMarksMove(w, settling) })
		})
	}
}

func healWhileTheMarksMove(w *sim.World, settling time.Duration) {
	names := []string{"a", "b", "c", "d", "e"}
	t, c := w.T(), newWorld(w, quorum.Config{N: 5, RepairInterval: 100 * time.Millisecond}, names...)
	var offset atomic.Int64
	c.skew = func(string) time.Duration { return time.Duration(offset.Load()) }
	var isSplit, isLate, isDeaf atomic.Bool
	c.filterCalls().set(func(call filteredCall) fate {
		copies, writes := call.kind == fetchRecords || call.kind == compareRanges, call.kind == putRecord || call.kind == repairRecord
		switch {
		case isSplit.Load() && writes && call.to != "a" && call.to != "e",
			isSplit.Load() && copies && call.from != "a" && call.from != "e",
			isDeaf.Load() && call.from == "a" && (copies || call.kind == getReport):
			return requestLost
		case isLate.Load() && call.from == "a" && call.to == "e" && call.kind == getRecord:
			return unanswered
		}
		return delivered
	})
	c.join(append(names, "client")...)
	c.put("a", "k", "old")
	c.wait(time.Second)
	isSplit.Store(true)
	_, err := c.stores["client"].Delete(t.Context(), "k", quorum.Version{})
	require.ErrorIs(t, err, quorum.ErrUncertain)
	offset.Add(int64(2 * time.Hour))
	c.wait(2 * time.Second)
	isLate.Store(true)
	incarnation := c.nodes["a"].Status().Incarnation
	c.damage("k", "a")
	eventually(t, "a begins an incarnation", func() bool { return c.nodes["a"].Status().Incarnation != incarnation })
	c.wait(2300 * time.Millisecond)
	isSplit.Store(false)
	c.wait(settling)
	isDeaf.Store(true)
	c.wait(3 * time.Second)
	isDeaf.Store(false)
	isLate.Store(false)
	c.wait(3 * time.Second)
	require.Empty(t, c.get("b", "k"), deletionsStay)
}
