package quorum

import "time"

const (
	minPacedBytes  = 128 << 10
	maxPacedGrowth = 64 // from one batch to the next
)

// A pacer decides how many bytes a node sends in one batch of background writes. It keeps the time
// for which they wait behind each other near a target, because other calls wait as long.
type pacer struct {
	target time.Duration
	bytes  int64
}

// A transfer is one write of a batch.
type transfer struct {
	route string // equal for the writes that go to the same owners; "" if nothing was sent
	bytes int
	took  time.Duration
}

func newPacer(timeout time.Duration) *pacer {
	return &pacer{target: timeout / 5, bytes: minPacedBytes}
}

// adjust sets the size of the next batch. The fastest write of a route shows what distance and disk
// need, and the others have waited for the rest of their time.
func (p *pacer) adjust(batch []transfer) {
	fastest := map[string]time.Duration{}
	var sent float64
	for _, t := range batch {
		if least, ok := fastest[t.route]; !ok || t.took < least {
			fastest[t.route] = t.took
		}
		sent += float64(t.bytes)
	}
	waited := max(p.target/maxPacedGrowth, 1)
	for _, t := range batch {
		waited = max(waited, t.took-fastest[t.route])
	}
	p.bytes = max(int64(sent*float64(p.target)/float64(waited)), minPacedBytes)
}
