package pbft

import (
	"time"

	"github.com/parley-go/parley/internal/service"
)

// A bulk body has more than bulkSize bytes. transport/tcp sends it on a second stream, which it may
// have to dial first, and which the bulk bodies of all services share. Smaller calls overtake them.
const bulkSize = service.MaxSmallBody

// The waits for bulk bodies are made for a link with 10 Mbit/s and a round trip of 300 ms. They count
// in units of a second. A shorter Config.Timeout implies a faster network, and is then the unit.
const (
	bytesPerUnit = 1_250_000
	// bulkDialUnits covers the dials and the slow start of two links in turn.
	bulkDialUnits = 2
	// bulkFetchUnits is the further time for a response with the largest batch.
	bulkFetchUnits = 4
	// bulkGraceUnits covers a dial, the largest message of another service, and the largest batch.
	bulkGraceUnits = 6
)

func (c *Config) bulkUnit() time.Duration { return min(c.Timeout, time.Second) }

func transferTime(size int, unit time.Duration) time.Duration {
	return unit * time.Duration(size) / bytesPerUnit
}

// repeatDelay returns how much longer than for a small body a sender waits before it sends a copy.
func repeatDelay(size int, unit time.Duration) time.Duration {
	if size <= bulkSize {
		return 0
	}
	return bulkDialUnits*unit + 2*transferTime(size, unit)
}
