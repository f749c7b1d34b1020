package gossip

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport/sim"
)

// The times in these tests are the promises of the package documentation.

// skipIfLarge leaves the largest clusters to long searches.
func skipIfLarge(t *testing.T, size int) {
	if size > 64 && os.Getenv("SIM_SEEDS") == "" {
		t.Skip("set SIM_SEEDS to run this size")
	}
}

func TestColdStart(t *testing.T) {
	for _, size := range []int{2, 3, 5, 16, 64, 256} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			skipIfLarge(t, size)
			w := newWorld(t, 1, size)
			w.startAll()
			w.require(2*time.Second, "complete view", w.viewsAreEqual)
			w.run(time.Minute)
			require.Zero(t, w.falseFailures())
		})
	}
}

func TestCrash(t *testing.T) {
	for _, c := range []struct {
		size, crashed int
		limit         time.Duration
	}{
		{2, 1, 10 * time.Second},
		{3, 1, 6 * time.Second},
		{5, 1, 6 * time.Second},
		{16, 1, 7 * time.Second},
		{64, 1, 7 * time.Second},
		{256, 1, 7 * time.Second},
		{5, 3, 8 * time.Second},
		{16, 8, 9 * time.Second},
		{64, 41, 13 * time.Second},
		{256, 166, 15 * time.Second},
	} {
		t.Run(fmt.Sprintf("%d of %d", c.crashed, c.size), func(t *testing.T) {
			skipIfLarge(t, c.size)
			sim.Seeds(t, max(1, 32/c.size), func(t *testing.T, seed uint64) {
				w := newWorld(t, seed, c.size)
				w.startAndSettle()
				for i := range c.crashed {
					w.crash(c.size - 1 - i)
				}
				w.require(c.limit, "report of all failures at every survivor", w.viewsAreCorrect)
				w.run(30 * time.Second)
				require.True(t, w.viewsAreCorrect())
				require.Zero(t, w.falseFailures())
			})
		})
	}
}

func TestCostDoesNotGrowWithTheCluster(t *testing.T) {
	for _, size := range []int{3, 16, 64, 256} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			skipIfLarge(t, size)
			w := newWorld(t, 1, size)
			w.encode = true
			w.startAndSettle()
			messages, bytes := w.messages, w.bytes
			w.run(time.Minute)
			require.LessOrEqual(t, w.messages-messages, 2*61*size, "messages")
			require.LessOrEqual(t, w.bytes-bytes, 40*61*size, "bytes")
			_, most := w.connections(time.Minute)
			require.LessOrEqual(t, most, 16, "connections of one node")
		})
	}
}

// The nodes are cut into two groups, which then find each other again.
func TestPartitionOfAnyLengthHeals(t *testing.T) {
	for _, c := range []struct {
		size, group int
		length      time.Duration
	}{
		{2, 1, time.Minute},
		{3, 1, 10 * time.Second},
		{3, 1, forgetAfter / 2},
		{5, 2, 5 * time.Minute},
		{5, 1, forgetAfter * 3 / 2},
		{16, 4, time.Minute},
		{16, 8, forgetAfter / 2},
		{16, 8, forgetAfter * 3 / 2},
		{64, 32, 2 * time.Minute},
		{64, 16, 5 * time.Minute},
	} {
		t.Run(fmt.Sprintf("%d of %d for %v", c.group, c.size, c.length), func(t *testing.T) {
			sim.Seeds(t, max(1, 8/c.size), func(t *testing.T, seed uint64) {
				w := newWorld(t, seed, c.size)
				w.encode = false
				w.seeds = []string{"n000", w.nodes[c.size-1].name} // one on each side
				w.startAndSettle()
				side := map[int]int{}
				for i := range c.group {
					side[i] = 1
				}
				w.split(side)
				w.run(c.length)
				if c.length >= time.Minute && c.group > 1 {
					require.True(t, w.viewsAreCorrect(), "each side reports the other as failed\n%s", w.describe())
				}
				w.heal()
				w.require(10*time.Second, "equal views", w.viewsAreEqual)
				w.run(20 * time.Second)
				require.True(t, w.viewsAreEqual())
			})
		})
	}
}

func TestHasQuorumOnTheLargerSideOnly(t *testing.T) {
	w := newWorld(t, 1, 5)
	w.startAndSettle()
	side := map[int]int{0: 1, 1: 1}
	w.split(side)
	quorum := func() (have []string) {
		for _, n := range w.nodes {
			if n.up && n.core.hasQuorum() {
				have = append(have, n.name)
			}
		}
		return have
	}
	w.run(15 * time.Second)
	require.Equal(t, []string{"n002", "n003", "n004"}, quorum())

	// New nodes on the smaller side do not make it the larger one.
	i := w.add("new")
	w.side[i] = 1
	w.split(w.side)
	w.start(i)
	w.run(time.Minute)
	require.Equal(t, []string{"n002", "n003", "n004"}, quorum())

	// The larger side agrees that there are three nodes now, so it can lose one more.
	w.crash(4)
	w.run(15 * time.Second)
	require.Equal(t, []string{"n002", "n003"}, quorum())
	w.heal()
	w.run(15 * time.Second)
	require.Equal(t, []string{"n000", "n001", "n002", "n003", "new"}, quorum())
}

// One node after the other stops for a while and starts again, as in an update of the
// whole cluster.
func TestRollingRestart(t *testing.T) {
	for _, away := range []time.Duration{500 * time.Millisecond, 3 * time.Second, 15 * time.Second} {
		t.Run(away.String(), func(t *testing.T) {
			w := newWorld(t, 1, 16)
			w.startAndSettle()
			for i := range w.nodes {
				w.crash(i)
				w.run(away)
				w.start(i)
				w.require(5*time.Second, "complete view", w.viewsAreEqual)
				w.run(2 * time.Second)
			}
			require.Zero(t, w.falseFailures())
		})
	}
}

// The anomalies of the Lifeguard paper: some nodes process no messages for a while, again
// and again. No node in good health may be reported as failed by another one.
func TestSlowNodesDoNotAccuseHealthyOnes(t *testing.T) {
	for _, size := range []int{3, 16} {
		for _, slow := range []int{1, size / 4} {
			for _, length := range []time.Duration{2 * time.Second, 8 * time.Second, 32 * time.Second} {
				for _, pause := range []time.Duration{4 * time.Millisecond, 250 * time.Millisecond, 4 * time.Second} {
					t.Run(fmt.Sprintf("%d of %d for %v every %v", slow, size, length, pause), func(t *testing.T) {
						w := newWorld(t, uint64(length+pause), size)
						w.encode = false
						w.startAndSettle()
						for i := range slow {
							w.nodes[i].unhealthy = true
						}
						for start := w.loop.Now(); w.loop.Now()-start < time.Minute; w.run(pause) {
							for i := range slow {
								w.block(i)
							}
							w.run(length)
							for i := range slow {
								w.unblock(i)
							}
						}
						require.Empty(t, w.failures)
						w.require(10*time.Second, "equal views", w.viewsAreEqual)
					})
				}
			}
		}
	}
}

// A tenth of the nodes loses most of what is sent to them. They are removed, and no other
// node is.
func TestNodesThatLosePacketsAreRemoved(t *testing.T) {
	sim.Seeds(t, 2, func(t *testing.T, seed uint64) {
		w := newWorld(t, seed, 32)
		w.encode = false
		w.startAndSettle()
		lossy := []int{3, 17, 30}
		w.lose(0.8, lossy)
		// Each of them returns by chance about every 10 s. So all three are gone at once after 9 s in half of
		// the runs, and after more than a minute in about one of a thousand.
		w.require(3*time.Minute, "removal of the lossy nodes", func() bool {
			for i, n := range w.nodes {
				for _, l := range lossy {
					if !slices.Contains(lossy, i) && n.core.peers[w.nodes[l].name].isMember() {
						return false
					}
				}
			}
			return true
		})
		w.run(2 * time.Minute)
		requireOneAccusationAtMost(w, lossy)
		w.lose(0, lossy)
		w.require(time.Minute, "equal views", w.viewsAreEqual)
	})
}

// requireOneAccusationAtMost allows a single report of a healthy member as failed, by a lossy node.
// Seed 238845255 needs that. Two lossy nodes can form a majority, because each skips the
// observers that it does not hear.
func requireOneAccusationAtMost(w *world, lossy []int) {
	require.LessOrEqual(w.t, w.falseFailures(), 1, w.failures)
	for report := range w.failures {
		observer, _, _ := strings.Cut(report, " about ")
		require.Contains(w.t, lossy, w.byName[observer], report)
	}
}

// Ten minutes of random faults, joins, departures and new values, and then a time without
// faults, in which all views become equal and stay equal.
func TestRandomFaults(t *testing.T) {
	for _, size := range []int{2, 3, 5, 16} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			sim.Seeds(t, max(1, 16/size), func(t *testing.T, seed uint64) {
				w := newWorld(t, seed, size)
				w.seeds = []string{"n000", "n001"}
				w.startAll()
				w.run(20 * time.Second)
				for end := w.loop.Now() + 10*time.Minute; w.loop.Now() < end; {
					w.run(w.upTo(12 * time.Second))
					w.fault()
				}
				w.repair()
				w.require(15*time.Second, "equal views", w.viewsAreEqual)
				w.checkValues()
				before := w.falseFailures()
				w.run(30 * time.Second)
				require.True(t, w.viewsAreEqual(), w.describe())
				require.Equal(t, before, w.falseFailures(), "a failure was reported in a quiet network")
			})
		})
	}
}

func (w *world) upTo(d time.Duration) time.Duration {
	return time.Duration(w.random.Int64N(int64(d)))
}

// fault begins or ends a random fault.
func (w *world) fault() {
	i := w.random.IntN(len(w.nodes))
	n := w.nodes[i]
	switch w.random.IntN(8) {
	case 0, 1:
		if n.up {
			w.crash(i)
		} else {
			w.start(i)
		}
	case 2:
		if n.up {
			n.core.leave(w.loop.Now())
			w.flush(i)
			w.run(w.upTo(time.Second))
			w.crash(i)
		}
	case 3, 4:
		if n.blocked {
			w.unblock(i)
		} else if n.up {
			w.block(i)
		}
	case 5:
		if len(w.side) > 0 {
			w.heal()
			return
		}
		side := map[int]int{}
		for i := range w.nodes {
			side[i] = w.random.IntN(2)
		}
		w.split(side)
	case 6:
		w.stopped(i)
	default:
		if n.up {
			n.core.setValues(w.loop.Now(), map[string]string{"value": fmt.Sprint(w.random.IntN(100))})
			w.flush(i)
		}
	}
}

// stopped stops the whole process of a node for a while, its timers included.
func (w *world) stopped(i int) {
	if !w.nodes[i].up || w.nodes[i].blocked {
		return
	}
	w.loop.Pause(i)
	w.run(w.upTo(time.Minute))
	w.loop.Resume(i)
}

// repair ends all faults.
func (w *world) repair() {
	w.heal()
	for i, n := range w.nodes {
		if n.blocked {
			w.unblock(i)
		}
		if !n.up {
			w.start(i)
		}
	}
}

// checkValues checks that every node knows the present values of every other.
func (w *world) checkValues() {
	for _, n := range w.nodes {
		for _, m := range n.core.members() {
			require.Equal(w.t, w.nodes[w.byName[m.Name]].core.values["value"], m.Value("value"), "%s about %s", n.name, m.Name)
		}
	}
}

// In a cluster of this size the census is a sample. A quarter of the members is replaced at a
// time, and then the network splits nearly in half.
func TestQuorumOfALargeClusterInARollout(t *testing.T) {
	const size, step = 33, 8
	sim.Seeds(t, 1, func(t *testing.T, seed uint64) {
		w := newWorld(t, seed, size)
		w.startAndSettle()
		requireQuorum := func(on func(i int) bool) {
			for i, n := range w.nodes {
				require.True(t, !n.up || n.core.hasQuorum() == on(i), "%v: %s sees %d of %d", w.loop.Now(), n.name, n.core.liveMembers(), n.core.agreedSize)
			}
		}
		for old := 1; old < 6*step; old += step {
			for i := range step {
				w.start(w.add(fmt.Sprint("new", old+i)))
				w.crash(old + i)
			}
			w.run(10 * time.Second)
			requireQuorum(func(int) bool { return true })
		}
		w.run(35 * time.Second)
		smaller := map[int]int{}
		for i := range size / 2 {
			smaller[len(w.nodes)-1-i] = 1
		}
		w.split(smaller)
		for range 4 {
			w.run(15 * time.Second)
			requireQuorum(func(i int) bool { return smaller[i] == 0 })
		}
	})
}
