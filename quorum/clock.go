package quorum

import (
	"sync"
	"time"

	"github.com/parley-go/parley/quorum/internal/core"
)

// floorSteps is how often the write floor advances in one Config.TombstoneLifetime.
const floorSteps = 4

// A wallClock turns Config.Now into Times. It is safe for concurrent use.
type wallClock struct {
	read     func() time.Time
	lifetime time.Duration // of tombstones

	mu         sync.Mutex
	floor      int64     // the highest Marks.WriteFloor; guarded by mu
	floorSince time.Time // guarded by mu
}

func (c *wallClock) now() int64 { return min(max(c.read().UnixNano(), 0), maxTime) }

// cutoff returns the Time before which tombstones have exceeded their lifetime. It grows in
// steps, so that the marks rarely change.
func (c *wallClock) cutoff() int64 {
	return int64(max(time.Duration(c.now())-c.lifetime, 0).Truncate(c.lifetime / floorSteps))
}

// expired returns the Time to which the write floor may advance. If all clocks were once far
// ahead, so are the floor and all later writes. The floor then advances by a nanosecond in each
// step, and passes these writes after the usual lifetime; see earliestWrite.
func (c *wallClock) expired(m core.Marks) int64 {
	if m.WriteFloor < c.now() {
		return c.cutoff()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.floor != m.WriteFloor {
		c.floor, c.floorSince = m.WriteFloor, time.Now()
	}
	if time.Since(c.floorSince) < c.lifetime/floorSteps {
		return c.floor
	}
	return min(c.floor+1, maxTime)
}

// earliestWrite returns the lowest Time for a new write.
func earliestWrite(m core.Marks) int64 { return min(m.WriteFloor+floorSteps, maxTime) }
