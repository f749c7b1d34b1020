package quorum_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/transport/sim"
)

// All times are virtual, so the rates show what the protocol allows.
func TestCopyingFillsALongLinkAndFetchesEachValueOnce(t *testing.T) {
	const mebibyte = 1 << 20
	for _, test := range []struct {
		keys, size int
		link       sim.Faults
		wipe       bool
		rate       float64 // MiB/s
	}{
		{600, 32 << 10, sim.Faults{Bandwidth: 125_000_000}, true, 20},
		{4000, 4 << 10, sim.Faults{Bandwidth: 125_000_000}, true, 20},
		{100, 32 << 10, sim.Faults{Bandwidth: mebibyte / 4}, true, 0.2},
		{600, 32 << 10, sim.Faults{Bandwidth: 125_000_000}, false, 20},
		{4000, 100, sim.Faults{Bandwidth: 125_000_000}, true, 0},
	} {
		simulate(t, quorum.Config{}, func(t *testing.T, c *world) {
			c.stop("c", test.wipe)
			value := record(0, strings.Repeat("x", test.size))
			test.link.Delay = sim.Constant(15 * time.Millisecond)
			for _, name := range []string{"a", "b"} {
				c.editStorage(name, func(m *quorum.Memory) {
					for i := range test.keys {
						_ = m.Put(key(i), value)
					}
				})
				c.Link(name, "c").Set(test.link)
				c.Link("c", name).Set(test.link)
			}
			began := time.Now()
			c.restart("c")
			require.NoError(t, c.nodes["c"].Repair(t.Context()))
			encoded, err := value.MarshalBinary()
			require.NoError(t, err)
			stats, size := c.nodes["c"].Stats(), float64(test.keys*(len(key(0))+len(encoded)))
			rate, ratio := size/mebibyte/time.Since(began).Seconds(), float64(stats.RepairBytes)/size
			t.Logf("%d values of %d bytes: %.1f MiB/s, %.2f bytes transferred for each one", test.keys, test.size, rate, ratio)
			require.Equal(t, test.keys, stats.Keys)
			assert.GreaterOrEqual(t, rate, test.rate)
			assert.LessOrEqual(t, ratio, 1.3)
		})
	}
}
