package quorum_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/transport/sim"
)

const usualTrip = 20 * time.Millisecond // the round trip of simulateSix

var six = []string{"a", "b", "c", "d", "e", "f"}

// simulateSix runs a test with six members, which have 30 keys, and with a node "client" that is no member.
func simulateSix(t *testing.T, test func(t *testing.T, c *world)) {
	t.Helper()
	sim.Run(t, sim.Config{Seed: 1, Faults: sim.Faults{Delay: sim.Uniform(usualTrip*9/20, usualTrip*11/20)}}, func(w *sim.World) {
		c := newWorld(w, quorum.Config{RepairInterval: time.Hour}, six...)
		c.join(append([]string{"client"}, six...)...)
		c.putKeys("a", "v")
		c.putKeys("client", "v")
		test(w.T(), c)
	})
}

// slowReads reads n keys, ten a second, and returns how many reads fail or take longer than limit.
func (c *world) slowReads(via string, n int, timeout, limit time.Duration) (slow int) {
	for i := range n {
		began := c.Elapsed()
		_, err := c.stores[via].Get(c.within(timeout), key(i%30))
		if err != nil || c.Elapsed()-began > limit {
			slow++
		}
		time.Sleep(100 * time.Millisecond)
	}
	return slow
}

func TestReadsWaitOnceForAMemberThatHangsAmongMoreThanN(t *testing.T) {
	for name, fail := range map[string]func(c *world, via string){
		"hangs":   func(c *world, via string) { c.Hold(via, "b") },
		"is slow": func(c *world, via string) { c.Link(via, "b").Set(sim.Faults{Delay: sim.Constant(10 * usualTrip)}) },
	} {
		for _, via := range []string{"a", "client"} {
			simulateSix(t, func(t *testing.T, c *world) {
				fail(c, via)
				require.LessOrEqual(t, c.slowReads(via, 200, time.Second, 2*usualTrip), 1, "b %s, reads through %s", name, via)
			})
		}
	}
}

// Half of the time has passed before the digest arrives, and the record may arrive after the digest.
func TestReadsOfHealthyOwnersNeedTimeForOnlyOneRoundTrip(t *testing.T) {
	simulateSix(t, func(t *testing.T, c *world) {
		require.Zero(t, c.slowReads("client", 30, usualTrip*3/2, 2*usualTrip))
	})
}

// The deadline leaves no time for a call to another owner.
func TestReadsThatFailLearnWhichMemberHangs(t *testing.T) {
	simulateSix(t, func(t *testing.T, c *world) {
		c.Hold("a", "b")
		require.LessOrEqual(t, c.slowReads("a", 200, usualTrip*3/2, 2*usualTrip), 2)
	})
}

func TestReadsReturnToAMemberWhenAnotherOneHangs(t *testing.T) {
	simulateSix(t, func(t *testing.T, c *world) {
		for _, name := range []string{"b", "c", "b", "d"} {
			c.Hold("client", name)
			require.LessOrEqual(t, c.slowReads("client", 60, time.Second, 2*usualTrip), 2, name)
			c.Release("client", name)
		}
	})
}

func TestLateOwnersDoNotLengthenTheWaitForTheNextOne(t *testing.T) {
	simulate(t, quorum.Config{}, func(t *testing.T, c *world) {
		c.putKeys("a", "v")
		for i := range 30 {
			name := abc[1+i%2] // the peer that has answered the read before
			c.Hold("a", name)
			began := c.Elapsed()
			c.get("a", key(i))
			require.Less(t, c.Elapsed()-began, 12*time.Millisecond, "four round trips of waiting, and one for the other peer")
			c.Release("a", name)
			c.wait(5 * time.Millisecond)
		}
	})
}

func TestReadsSoonAskFewOwnersAgainWhenAllLinksBecomeSlower(t *testing.T) {
	simulate(t, quorum.Config{RepairInterval: time.Hour}, func(t *testing.T, c *world) {
		c.putKeys("a", "v")
		for _, name := range []string{"b", "c"} {
			c.Link("a", name).Set(sim.Faults{Delay: sim.Constant(30 * time.Millisecond)})
		}
		require.LessOrEqual(t, c.diskReads(func() { c.requireKeys("a", "v") }), int64(40))
	})
}
