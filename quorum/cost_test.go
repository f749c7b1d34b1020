package quorum_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
)

// diskReads returns how many records a, b and c read together while f runs.
func (c *world) diskReads(f func()) (reads int64) {
	for _, name := range abc {
		reads -= c.faultsOf(name).reads.Load()
	}
	f()
	c.wait(10 * time.Millisecond)
	for _, name := range abc {
		reads += c.faultsOf(name).reads.Load()
	}
	return reads
}

func TestAWriteReadsNoRecord(t *testing.T) {
	simulate(t, quorum.Config{RepairInterval: time.Hour}, func(t *testing.T, c *world) {
		for _, value := range []string{"first", "second"} {
			require.Zero(t, c.diskReads(func() { c.putKeys("a", value) }))
			c.requireKeys("b", value)
			c.wait(time.Second)
		}
	})
}
