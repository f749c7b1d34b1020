package sim

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// The runtime ends the process if a timer is used outside of its bubble.
func TestPooledTimerStaysInItsRun(t *testing.T) {
	var timers sync.Pool
	use := func(t *testing.T) {
		require.True(t, timers.Get() == nil, "the pool has a timer from elsewhere")
		timers.Put(time.NewTimer(time.Second))
	}
	run := func(t *testing.T, seed uint64) { Run(t, Config{Seed: seed}, func(w *World) { use(w.T()) }) }
	use(t)
	run(t, 1)
	use(t)
	Seeds(t, 2, run)
	use(t)
}
