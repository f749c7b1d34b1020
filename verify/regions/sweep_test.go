package regions

import (
	"cmp"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/gossip"
	"github.com/parley-go/parley/pbft"
	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/ratelimit/shared"
	"github.com/parley-go/parley/transport"
)

var all = flag.Bool("all", false, "run all corners instead of the hardest one")

// TestMain saves processor time, because virtual time has little work for a second thread.
func TestMain(m *testing.M) {
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(-1)
	debug.SetMemoryLimit(700 << 20)
	m.Run()
}

// hardestLink is the longest and narrowest link of the promise.
var hardestLink = link{300 * ms, 10}

// A protocol is a row of the sweep.
type protocol struct {
	name    string
	largest int           // the largest size with default settings
	trips   float64       // the round trips that an operation needs
	hops    int           // the links that its body crosses one after another
	copies  int           // the links that its body crosses in all
	timers  time.Duration // what it waits for by design
	gap     time.Duration // the shortest time between two operations
	serial  bool          // the promise is for one operation at a time
	untimed bool          // the promise names no time
	start   func(c *cell) operation
}

// fullMessage leaves room for the header of a protocol.
const fullMessage = transport.DefaultMaxMessage - 1024

var protocols = []protocol{
	{name: "tcp-call", largest: transport.DefaultMaxMessage, trips: 1, hops: 1, copies: 1, start: tcpCall},
	{name: "tcp-send", largest: transport.DefaultMaxMessage, trips: 0.5, hops: 1, copies: 1, start: tcpSend},
	{name: "raft-leader", largest: raft.DefaultMaxCommand, trips: 1, hops: 1, copies: 2, start: raftCommand(0)},
	{name: "raft-forwarded", largest: raft.DefaultMaxCommand, trips: 2, hops: 2, copies: 3, start: raftCommand(1)},
	{name: "raft-result", largest: fullMessage, trips: 2, hops: 1, copies: 1, start: raftResult},
	{name: "raft-query", largest: fullMessage, trips: 2, hops: 1, copies: 1, start: raftQuery},
	{name: "raft-probes", largest: raft.DefaultMaxCommand, trips: 1, hops: 1, copies: 2, start: raftProbes},
	{name: "raft-beside-calls", largest: fullMessage, trips: 1, hops: 1, copies: 2, start: raftBesideCalls},
	{name: "lease", largest: raft.DefaultMaxCommand, trips: 2, hops: 1, copies: 2, start: leaseBesideGroup},
	{name: "server", largest: raft.DefaultMaxCommand, trips: 2, hops: 2, copies: 3, start: serverPropose},
	{name: "store-put", largest: quorum.MaxValue, trips: 2, hops: 1, copies: 2, start: storePut},
	{name: "store-get", largest: quorum.MaxValue, trips: 1, hops: 1, copies: 1, start: storeGet},
	{name: "siblings-put", largest: quorum.MaxValue, trips: 1, hops: 1, copies: 2, start: siblingsPut},
	{name: "siblings-get", largest: 3 * quorum.MaxValue, trips: 1, hops: 1, copies: 2, start: siblingsGet},
	{name: "replicate", largest: 16<<20 - 1024, trips: 1, hops: 1, copies: 2, start: replicateUpdate},
	{name: "cache", largest: fullMessage, trips: 1, hops: 1, copies: 1, start: cacheGet},
	{name: "pbft-command", largest: pbft.MaxCommand, trips: 2.5, hops: 2, copies: 7, serial: true, start: pbftPropose(false)},
	{name: "pbft-load", largest: 60_000, trips: 2.5, hops: 2, copies: 7, untimed: true, start: pbftPropose(false)},
	{name: "pbft-result", largest: 2<<20 - 1024, trips: 2.5, hops: 1, copies: 4, serial: true, start: pbftPropose(true)},
	{name: "ratelimit", largest: shared.MaxKey, trips: 1, hops: 1, copies: 1, start: sharedTake},
	{name: "log-append", largest: pubsub.MaxValue, trips: 1, hops: 1, copies: 1, start: logAppend},
	{name: "log-follow", largest: pubsub.MaxValue, trips: 1.5, hops: 1, copies: 1, start: logReceive(false)},
	{name: "log-consume", largest: pubsub.MaxValue, trips: 1.5, hops: 1, copies: 1, start: logReceive(true)},
	{name: "gossip", largest: gossip.MaxValues - 1, trips: 2, hops: 4, copies: 15, timers: time.Second, gap: 2 * time.Second, start: gossipSet},
}

func TestCorners(t *testing.T) {
	for _, p := range protocols {
		if !*all {
			runCell(t, "", p, p.largest, hardestLink)
			continue
		}
		sizes := []int{100, p.largest}
		if p.largest > 64<<10 {
			sizes = append(sizes, 60_000)
		}
		for _, size := range sizes {
			for _, rtt := range []time.Duration{2 * ms, 70 * ms, 300 * ms} {
				runCell(t, "", p, size, link{rtt, 10})
				runCell(t, "", p, size, link{rtt, 100})
			}
		}
	}
}

func TestDrawnCells(t *testing.T) {
	for _, seed := range seeds(t, 2*len(protocols)) {
		random := rand.New(rand.NewPCG(uint64(seed), 0))
		p := protocols[seed%len(protocols)]
		size := int(drawBetween(random, 100, float64(p.largest)))
		runVariedCell(t, fmt.Sprint("seed=", seed, ","), p, size, drawLink(random), drawVariation(random))
	}
}

// seeds returns those that SIM_SEED and SIM_SEEDS select.
func seeds(t *testing.T, byDefault int) (list []int) {
	first, err := strconv.ParseUint(cmp.Or(os.Getenv("SIM_SEED"), "1"), 10, 30)
	require.NoError(t, err, "SIM_SEED")
	count, err := strconv.Atoi(cmp.Or(os.Getenv("SIM_SEEDS"), strconv.Itoa(byDefault)))
	require.NoError(t, err, "SIM_SEEDS")
	for i := range count {
		list = append(list, int(first)+i)
	}
	return list
}

// drawLink returns a link within the promise. Most have less than 20 Mbit/s.
func drawLink(random *rand.Rand) link {
	return link{
		rtt:  time.Duration(drawBetween(random, 1, 301)) * ms,
		mbit: math.Round(hardestLink.mbit * math.Pow(100, math.Pow(random.Float64(), 3))),
	}
}

// drawBetween draws half of its numbers evenly, and half evenly among the orders of magnitude.
func drawBetween(random *rand.Rand, low, high float64) float64 {
	if random.IntN(2) == 0 {
		return low + random.Float64()*(high-low)
	}
	return low * math.Pow(high/low, random.Float64())
}
