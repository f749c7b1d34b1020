package core

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

var exhaustive = flag.Bool("exhaustive", false, "run every schedule of the searches instead of a sample")

// search runs a schedule for each combination of choices, where choice i is below sizes[i]. The
// order is scattered, so that the first ones are a fair sample. It returns the first violation.
func search(t *testing.T, sample int, sizes []int, schedule func(choices []int) *world) string {
	t.Helper()
	const prime = 2654435761
	total := int64(1)
	for _, size := range sizes {
		total *= int64(size)
	}
	count := min(total, int64(sample))
	if *exhaustive {
		count = total
	}
	choices := make([]int, len(sizes))
	for i := range count {
		rest := i * prime % total
		for j, size := range sizes {
			choices[j], rest = int(rest%int64(size)), rest/int64(size)
		}
		if w := schedule(choices); w.violation != "" {
			return fmt.Sprintf("schedule %d %v: %s", i+1, choices, w.violation)
		}
	}
	t.Logf("%d of %d schedules", count, total)
	return ""
}

// twins splits the network in two for each view. Each node wants another request decided. The
// liars are the primaries of the views from first on.
func twins(members, liars, first int, partitions []int) *world {
	w := runningWorld(members, []int{first, (first + 1) % members, (first + 2) % members}[:liars]...)
	w.passes = func(from, to *node, m *Message) bool {
		if m.Kind > ViewChange || m.Number != 3 || m.View >= uint64(len(partitions)) {
			return false
		}
		return from.in(partitions[m.View]) == to.in(partitions[m.View])
	}
	for _, n := range w.nodes {
		n.submit(byte(1 + n.place))
	}
	w.run(testTimeout<<(len(partitions)-1) - testTimeout + 1)
	return w
}

func TestTwinsUnderEveryPartition(t *testing.T) {
	for members := 4; members <= 7; members++ {
		t.Run(fmt.Sprint(members), func(t *testing.T) {
			run := func(liars, sample int) string {
				partitions := 1 << (members + liars - 1)
				sizes := []int{1, partitions, partitions, partitions}
				if members == 4 {
					sizes[0] = members
				} else if members > 5 {
					sizes = sizes[:3]
				}
				return search(t, sample, sizes, func(c []int) *world { return twins(members, liars, c[0], c[1:]) })
			}
			require.Empty(t, run(Faulty(members), 100))

			// Two quorums share f+1 members. Of 5 members they share 3, so 2 liars are too few.
			enough := map[int]int{4: 2, 5: 3, 6: 2, 7: 3}[members]
			found := run(enough, 1000)
			require.Contains(t, found, "disagreement")
			t.Logf("%d liars: %s", enough, found)
		})
	}
}

// In each of two views, only some nodes get a prepared certificate. One may decide. All may restart.
func TestLaterViewsKeepADecision(t *testing.T) {
	require.Empty(t, search(t, 300, []int{16, 16, 4, 4, 4, 2}, func(c []int) *world {
		prepared, unheard, decider, restarts := c[0:2], c[2:4], c[4], c[5] == 1
		w := runningWorld(4)
		w.passes = func(from, to *node, m *Message) bool {
			switch {
			case m.Kind > ViewChange || m.Number != 3 || m.View > 2:
				return false
			case m.Kind == ViewChange:
				return from.id != unheard[m.View-1]
			case m.Kind == Prepare && m.View < 2:
				return to.in(prepared[m.View])
			case m.Kind == Commit && m.View < 2:
				return to.id == decider
			}
			return true
		}
		for _, n := range w.nodes {
			n.submit(byte(1 + n.place))
		}
		for view := range 3 {
			w.settle()
			for i := 0; restarts && i < 4; i++ {
				w.nodes[i].restart()
			}
			w.run(testTimeout << view)
		}
		w.expectProgress(99, 100)
		return w
	}))
}

// In each of three periods, time passes for some honest nodes only, and one or all hear nothing.
// The faulty node takes part, and then falls silent. No two requests fit into one batch.
func TestTimersRecoverFromEverySkew(t *testing.T) {
	require.Empty(t, search(t, 200, []int{4, 8, 5, 8, 5, 8, 5}, func(c []int) *world {
		w := runningWorld(4)
		faulty := c[0]
		w.nodes[faulty].liar = true
		for _, n := range w.nodes {
			n.submit(byte(1 + n.place))
		}
		for period := range 3 {
			running, deaf := c[1+2*period]<<1|1, c[2+2*period]
			w.passes = func(_, to *node, m *Message) bool { return deaf < 4 && to.id != deaf && m.Kind != Commit }
			for range testTimeout << period {
				for i := range 4 {
					if running>>i&1 == 1 {
						w.nodes[(faulty+i)%4].tick()
					}
				}
				w.settle()
			}
		}
		w.expectProgress(99, 80)
		return w
	}))
}

// The primary decides a new request in every tick, but never the one that some nodes have.
func TestPrimaryThatPassesOverARequestIsReplaced(t *testing.T) {
	require.Empty(t, search(t, 100, []int{4, 7}, func(c []int) *world {
		w := runningWorld(4 + c[0])
		w.nodes[0].ignores = 99
		for _, n := range w.nodes {
			if n.in((c[1] + 1) << 1) {
				n.submit(99)
			}
		}
		for request := range byte(3 * testTimeout) {
			w.nodes[0].submit(1 + request)
			w.run(1)
		}
		if !w.nodes[1].applied(99) {
			w.fail("the request was passed over")
		}
		return w
	}))
}

// Some nodes have withdrawn the key of request 77, and the others want it decided. One node may be
// down. The request may be decided only if f+1 nodes find it valid, and must not hold up another.
func TestWithdrawnKeyHoldsUpNoOtherRequest(t *testing.T) {
	for _, members := range []int{4, 7} {
		require.Empty(t, search(t, 80, []int{1 << members, members + 1}, func(c []int) *world {
			w, accepting := runningWorld(members), 0
			w.nodes = slices.DeleteFunc(w.nodes, func(n *node) bool { return n.id == c[1] })
			for _, n := range w.nodes {
				n.config.Timeout = 10
				if n.in(c[0]) {
					n.ignores, n.refuses = 77, 77
				} else {
					accepting++
				}
				n.submit(77)
				n.submit(99)
			}
			w.expectProgress(99, 45)
			if w.nodes[0].applied(77) && accepting <= Faulty(members) {
				w.fail("only %d nodes have found the decided request valid", accepting)
			}
			return w
		}))
	}
}

// The group stops at a batch that one node may have missed with all before it, and that only some
// decide. Then a node loses its disk. One member tells it that nothing was decided, and the
// answer of one comes last.
func TestLostDiskTwoAheadOfTheOthers(t *testing.T) {
	for members := 4; members <= 5; members++ {
		sizes := []int{4, members, 1 << members, members, members, members}
		require.Empty(t, search(t, 300, sizes, func(c []int) *world {
			stop, absent, deciders, liar, slow := uint64(1+c[0]), c[1], c[2], c[4], c[5]
			w := newWorld(members)
			lost := w.nodes[c[3]]
			w.passes = func(_, to *node, m *Message) bool {
				if m.Kind == Probe || m.Kind == Report {
					return true
				}
				return m.Kind <= ViewChange && to.id != absent && (m.Kind != Commit || m.Number < stop || m.Number == stop && to.in(deciders))
			}
			for _, n := range w.nodes {
				n.waiting = []byte{1, 2, 3}
				n.restart()
			}
			w.run(testTimeout)
			lost.loseDisk()
			lost.step(&Message{Signed: signed(liar, Statement{Kind: Report, Digest: lost.config.Nonce})})
			w.passes = func(from, _ *node, m *Message) bool { return m.Kind == Probe || m.Kind == Report && from.id != slow }
			w.settle()
			slow = -1
			lost.tick()
			w.settle()
			for _, s := range lost.sent {
				if s.Number >= lost.FirstVote() {
					w.fail("the node may vote again on batch %d", s.Number)
				}
			}
			w.expectProgress(98, 80)
			if w.expectProgress(99, 80); !lost.Ready() {
				w.fail("the node is not ready")
			}
			return w
		}))
	}
}

func TestNewGroupStartsWhicheverReportsAreLate(t *testing.T) {
	require.Empty(t, search(t, 50, []int{8, 8, 8, 8}, func(late []int) *world {
		w := newWorld(4)
		w.passes = func(from, to *node, m *Message) bool {
			return m.Kind != Report || late[to.id]>>((from.id-to.id+3)%4)&1 == 0
		}
		for _, n := range w.nodes {
			n.restart()
		}
		w.run(2 * testTimeout)
		w.expectProgress(98, 40)
		for _, n := range w.nodes {
			n.restart()
		}
		w.expectProgress(99, 40)
		return w
	}))
}

// Messages arrive in any order, twice or never. Nodes restart with other requests, half of them
// after every save. There are f twins. The seeds begin at SIM_SEED.
func TestRestartAfterEverySaveSignsNothingElse(t *testing.T) {
	first, err := strconv.ParseUint(cmp.Or(os.Getenv("SIM_SEED"), "0"), 10, 64)
	require.NoError(t, err, "SIM_SEED")
	require.Empty(t, search(t, 60, []int{4, 1000}, func(c []int) *world {
		members, random := 4+c[0], rand.New(rand.NewPCG(first+uint64(c[1]), 0))
		w := runningWorld(members, random.Perm(members)[:Faulty(members)]...)
		records := make([]int, len(w.nodes))
		for range 600 {
			if len(w.queue) == 0 || random.IntN(12) == 0 {
				w.nodes[random.IntN(len(w.nodes))].tick()
			} else {
				i := random.IntN(len(w.queue))
				p := w.queue[i]
				w.queue[i] = w.queue[len(w.queue)-1]
				w.queue = w.queue[:len(w.queue)-1]
				w.passes = func(_, _ *node, _ *Message) bool { return random.IntN(8) > 0 }
				w.deliver(p)
			}
			for i, n := range w.nodes {
				if len(n.disk) > records[i] && (i%2 == c[1]%2 || random.IntN(50) == 0) {
					records[i], n.waiting = len(n.disk), []byte{byte(1 + random.IntN(90))}
					n.restart()
				}
			}
		}
		w.expectProgress(99, 400)
		return w
	}))
}
