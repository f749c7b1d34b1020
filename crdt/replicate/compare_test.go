package replicate_test

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/transport/sim"
)

// Both nodes compare, so the one that gets the names also answers for each range meanwhile.
func TestCatchUpOnNewNamesGrowsLinearlyWithTheStore(t *testing.T) {
	small, large := catchUpBytes(t, 2500), catchUpBytes(t, 25_000)
	t.Logf("%d and %d kB", small>>10, large>>10)
	require.Less(t, large, 15*small, "bytes allocated for ten times the names")
}

// catchUpBytes returns what two nodes allocate while one gets 2% new names, which are more than the history holds.
func catchUpBytes(t *testing.T, names int) (bytes uint64) {
	runCluster(t, sim.Config{Seed: 1, Trace: 1}, crdt.NewGCounter, func(c *cluster[*crdt.GCounter]) {
		both := []string{"a", "b"}
		c.config.Peers = both
		c.config.HistoryBytes = 1 << 10
		c.start(both...)
		a, b := c.nodes["a"], c.nodes["b"]
		random := rand.New(rand.NewPCG(1, 2))
		for _, missed := range []int{names, names / 50} {
			c.NoError(a.SetPeers([]string{"a"}))
			c.NoError(b.SetPeers([]string{"b"}))
			for range missed {
				c.NoError(a.Update(c.ctx, fmt.Sprintf("%016x", random.Uint64()), increment))
			}
			c.sleep(time.Second)
			before := allocatedBytes()
			c.NoError(a.SetPeers(both))
			c.NoError(b.SetPeers(both))
			c.NoError(a.Wait(c.ctx, 1))
			bytes = allocatedBytes() - before
		}
		c.Equal(names+names/50, b.Stats().Values)
	})
	return bytes
}

func allocatedBytes() uint64 {
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return stats.TotalAlloc
}
