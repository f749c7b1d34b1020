package replicate_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/crdt/replicate"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/sim"
	"github.com/parley-go/parley/vclock"
)

type text = *crdt.LWWRegister[string]

type texts struct{ *cluster[text] }

// farLink has a round trip of 250 ms.
func farLink(bytesEachSecond int64) sim.Faults {
	return sim.Faults{Delay: sim.Constant(125 * time.Millisecond), Bandwidth: bytesEachSecond}
}

const hundredMbit = 12_500_000

// runTexts runs a test on the nodes a and b, which have met.
func runTexts(t *testing.T, network sim.Config, historyBytes int, test func(texts)) {
	runCluster(t, network, crdt.NewLWWRegister[string], func(c *cluster[text]) {
		c.config.Peers, c.config.HistoryBytes = []string{"a", "b"}, historyBytes
		c.start("a", "b")
		c.sleep(3500 * time.Millisecond)
		test(texts{c})
	})
}

// write sets values on node a. A longer text wins.
func (c texts) write(prefix string, count, size int) {
	for i := range count {
		c.NoError(c.nodes["a"].Update(c.ctx, fmt.Sprint(prefix, i), func(r text) { r.Set(vclock.Stamp(size), strings.Repeat("x", size)) }))
	}
}

// requireArrival requires that node b gets all values in time, and shows no error meanwhile.
func (c texts) requireArrival(limit time.Duration) {
	for end := c.Elapsed() + limit; c.nodes["b"].Stats().ValueBytes < c.nodes["a"].Stats().ValueBytes; {
		c.Less(c.Elapsed(), end)
		c.sleep(limit / 100)
		c.NoError(c.nodes["b"].Status().Peers[0].Err)
	}
	c.requireEqualBytes("a", "b")
}

func (c texts) requireSentAtMost(bytes uint64) { c.LessOrEqual(c.nodes["a"].Stats().SentBytes, bytes) }

func TestLargeUpdatesCrossAFarLinkTogether(t *testing.T) {
	runTexts(t, sim.Config{Faults: farLink(hundredMbit)}, 0, func(c texts) {
		c.write("first", 1, 1_000_000)
		c.requireArrival(800 * time.Millisecond)
		c.write("burst", 10, 100_000)
		c.requireArrival(800 * time.Millisecond)
		c.requireSentAtMost(2_050_000)
	})
}

func TestFarNodeCopiesInGrowingBatches(t *testing.T) {
	for _, historyBytes := range []int{0, 1 << 10} {
		runTexts(t, sim.Config{Faults: farLink(hundredMbit)}, historyBytes, func(c texts) {
			c.crash("b")
			c.write("", 2000, 1000) // 36 batches of one piece
			c.sleep(time.Second)
			c.start("b")
			c.requireArrival(2500 * time.Millisecond)
		})
	}
}

func TestFarNodeCopiesAdjacentRangesTogether(t *testing.T) {
	runTexts(t, sim.Config{Faults: farLink(hundredMbit)}, 1<<10, func(c texts) {
		c.NoError(c.nodes["a"].SetPeers(nil)) // so it pushes nothing
		c.write("", 16*256, 10)
		c.requireArrival(5 * time.Second)
		c.write("", 16*256, 20)
		c.sleep(3 * time.Second)
		c.requireEqualBytes("a", "b")
	})
}

func TestSlowLinkCarriesEachPieceOnce(t *testing.T) {
	runTexts(t, sim.Config{Faults: farLink(20_000)}, 0, func(c texts) {
		c.write("", 1, 500_000)
		c.requireArrival(30 * time.Second)
		c.requireSentAtMost(600_000)
	})
}

func TestTransferOutlastsAFallOfTheRateAndTheHistory(t *testing.T) {
	runTexts(t, sim.Config{Faults: farLink(hundredMbit)}, 5_000_500, func(c texts) {
		c.write("large", 1, 5_000_000)
		c.sleep(600 * time.Millisecond)
		c.write("evicts", 1, 1000)
		c.Link("a", "b").Set(farLink(200_000))
		c.requireArrival(25 * time.Second)
		c.requireSentAtMost(5_100_000)
	})
}

// startOn starts a node, and lets it meet its peer.
func (c texts) startOn(t transport.Transport) {
	config := c.config
	config.Transport = t
	c.nodes[t.Local()] = must(replicate.Start(c.newValue, config))
	c.sleep(3500 * time.Millisecond)
}

func TestTransferLeavesCallsForOtherServices(t *testing.T) {
	for _, limit := range []int{2, 16, 40} {
		runTexts(t, sim.Config{Faults: farLink(hundredMbit), Queue: limit}, 0, func(c texts) {
			c.crash("b")
			b := c.Restart("b", nil)
			c.startOn(b)
			c.write("", 2, limit*50_000)
			errs := make(chan error, limit)
			for range 20 {
				ctx := c.within(time.Microsecond) // longer calls would make the window shrink
				for range limit / 2 {
					go func() {
						_, err := b.Call(ctx, "a", "other", nil)
						errs <- err
					}()
				}
				for range limit / 2 {
					c.NotErrorIs(<-errs, transport.ErrOverflow, "limit %d", limit)
				}
				c.sleep(110 * time.Millisecond)
			}
			c.requireArrival(2 * time.Second)
		})
	}
}

func TestWindowFitsATransportWithFewCalls(t *testing.T) {
	runTexts(t, sim.Config{Faults: farLink(hundredMbit), Queue: 4}, 0, func(c texts) {
		c.crash("b")
		c.startOn(struct{ transport.Transport }{c.Restart("b", nil)}) // hides the limit
		c.write("", 1, 2_000_000)
		c.requireArrival(9 * time.Second)
		c.requireSentAtMost(2_050_000)
	})
}

func TestLostPiecesAreFetchedAgain(t *testing.T) {
	lossy := farLink(hundredMbit)
	lossy.Drop = 0.05
	runTexts(t, sim.Config{Faults: lossy}, 0, func(c texts) {
		c.write("", 3, 700_000)
		c.requireArrival(15 * time.Second)
	})
}

// A breakingTransport loses its connection during every tenth call.
type breakingTransport struct {
	transport.Transport
	calls atomic.Int64
}

func (b *breakingTransport) Call(ctx context.Context, to, service string, body []byte) ([]byte, error) {
	if b.calls.Add(1)%10 == 0 {
		return nil, transport.ErrUnreachable
	}
	return b.Transport.Call(ctx, to, service, body)
}

func TestCopyAdvancesOnALinkThatOftenBreaks(t *testing.T) {
	for _, historyBytes := range []int{0, 1 << 10} {
		runTexts(t, sim.Config{Faults: farLink(hundredMbit)}, historyBytes, func(c texts) {
			c.crash("b")
			c.write("", 60, 20_000)
			c.sleep(time.Second)
			c.startOn(&breakingTransport{Transport: c.Restart("b", nil)})
			c.NoError(c.nodes["b"].Ready(c.within(time.Minute)))
			c.requireEqualBytes("a", "b")
		})
	}
}

func TestAnnouncedDeltaComesFromAThirdNodeIfItsWriterDoesNotAnswer(t *testing.T) {
	runSets(t, func(c sets) {
		c.start("a", "b", "c")
		c.sleep(3500 * time.Millisecond)
		c.Link("c", "a").Set(sim.Faults{Drop: 1})
		c.add("a", "large", kilobytes(100)...)
		c.sleep(2 * time.Second)
		c.requireEqualBytes("a", "b", "c")
	})
}

func TestCursorsOfARestartedPeerAreListedAgain(t *testing.T) {
	runSets(t, func(c sets) {
		c.config.Peers = []string{"a"}
		c.start("a", "b")
		c.add("a", "cart", "milk")
		c.sleep(1500 * time.Millisecond)
		c.crash("a")
		c.start("a")
		c.add("a", "cart", "tea")
		c.sleep(time.Second)
		c.Equal([]string{"milk", "tea"}, c.elements("b", "cart"))
	})
}

func TestRoutineTrafficDoesNotGrowWithWritersThatAreGone(t *testing.T) {
	runSets(t, func(c sets) {
		c.config.Peers = []string{"a"}
		c.start("a", "b")
		traffic := func() uint64 {
			c.sleep(2500 * time.Millisecond)
			before := c.nodes["a"].Stats().SentBytes
			for range 10 {
				c.add("a", "cart", "milk")
				c.sleep(time.Second)
			}
			return c.nodes["a"].Stats().SentBytes - before
		}
		young := traffic()
		for range 50 {
			c.start("pod")
			c.NoError(c.nodes["pod"].Delete(c.ctx, "old"))
			c.sleep(10 * time.Millisecond)
			c.crash("pod")
		}
		c.Less(traffic(), young*5/4)
	})
}
