package kafka

import (
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// The partitions of a call share one budget, with dynamic thresholds as in the buffer of a network
// switch. A partition is fetched while it has less than the unused part of the budget. Large
// partitions therefore pause first, and leave room for the others.
//
// Up to the same amount again comes on top. A third is for the records of failed keys, so that the
// backlogs of other partitions cannot stop theirs. Two thirds replace what stuck partitions hold,
// because the others must read ahead for a round trip and the wait of a fetch.
const (
	defaultBudget = 96 << 20
	minBudget     = 1 << 20
	// minShare is what a partition may have in any case, so that none starves.
	minShare = 256 << 10
	// minResponseBytes is the memory that the records of one response may take in any case.
	minResponseBytes = 512 << 10
)

func (s settings) maxExemptBytes() int   { return s.budget / 3 }
func (s settings) reserveBytes() int     { return s.budget - s.maxExemptBytes() }
func (s settings) maxResponseBytes() int { return s.budget / 12 }

// share returns the size of all records of a partition at which its fetching pauses.
func (w *window) share(p *partition) int { return w.budgetShare(p) + min(p.exemptBytes, p.failedBytes) }

func (w *window) budgetShare(p *partition) int {
	if p.isStuck {
		return max(w.unusedBytes, minShare)
	}
	return max(w.unusedBytes, w.readAhead())
}

// exemptFailedKeys takes the records of failed keys out of the budget, as far as there is room.
// When a key recovers, its partition occupies that room until it is back within its share.
func (w *window) exemptFailedKeys() {
	room := w.maxExemptBytes()
	for _, p := range w.order {
		p.failedBytes = 0
		if p.size() >= minShare { // a smaller partition never pauses
			p.failedBytes = p.failedKeyBytes()
		}
		p.exemptBytes = min(p.exemptBytes, max(p.failedBytes, p.size()-w.budgetShare(p)))
		room -= p.exemptBytes
	}
	for _, p := range w.order {
		more := min(max(p.failedBytes-p.exemptBytes, 0), room)
		p.exemptBytes += more
		room -= more
	}
}

// fetchable returns the memory that is left for the partitions that are not stuck.
func (w *window) fetchable() int { return w.unusedBytes + min(w.stuckBytes, w.reserveBytes()) }

// readAhead returns the size of the fetched records of a partition at which its fetching pauses.
func (w *window) readAhead() int {
	return min(max(w.fetchable()/max(2*w.backlogs, 8), minShare), maxFetchedBytes)
}

// divideBudget pauses and resumes the partitions. It returns how much a response may bring. Each
// broker can send two of those before the next call has an effect.
func (w *window) divideBudget(brokers int) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.updatePauses()
	return max(min(w.fetchable()/max(2*brokers, 4), w.maxResponseBytes()), minResponseBytes)
}

func (w *window) updatePauses() {
	now := time.Now()
	w.exemptFailedKeys()
	w.unusedBytes, w.stuckBytes, w.backlogs = w.budget, 0, 0
	for _, p := range w.order {
		w.unusedBytes -= p.size() - p.exemptBytes
		isBlocked := now.Sub(p.movedAt) >= stuckAfter && p.failedBytes > 0
		p.isStuck = isBlocked || p.bytes >= maxFetchedBytes
		if p.isStuck {
			w.stuckBytes += p.size() - p.exemptBytes
			continue
		}
		isNew := p.logEnd == 0 && now.Sub(p.fetchedAt) < time.Second // its first fetch will tell
		if isNew || p.fetchedBytes > minShare || max(p.unread(), p.logStart) < p.logEnd {
			w.backlogs++
		}
	}
	for _, p := range w.order {
		w.updatePause(p)
	}
}

func (w *window) updatePause(p *partition) {
	readAhead := w.readAhead()
	if p.paused {
		readAhead /= 2
	}
	pause := p.fetchedBytes > readAhead || p.size() >= w.share(p) || time.Until(p.fetchAgainAt) > 0
	if pause != p.paused {
		p.paused, p.behindSince = pause, time.Time{}
		w.setPause(p.id, pause)
	}
}

// A batchMeter measures fetched batches. Kafka limits their compressed size, and the records can take
// many times as much memory.
type batchMeter struct {
	mu           sync.Mutex
	wire, memory float64        // of the batches since the last call of take
	expansion    float64        // the last result of take
	brokers      map[int32]bool // those that have sent a batch
}

// newBatchMeter begins with the expansion of records that are compressed well.
func newBatchMeter() *batchMeter { return &batchMeter{expansion: 32, brokers: map[int32]bool{}} }

// OnFetchBatchRead implements kgo.HookFetchBatchRead.
func (s *batchMeter) OnFetchBatchRead(broker kgo.BrokerMetadata, _ string, _ int32, batch kgo.FetchBatchMetrics) {
	const batchHeader = 61
	s.mu.Lock()
	defer s.mu.Unlock()
	s.brokers[broker.NodeID] = true
	s.wire += float64(batchHeader + batch.CompressedBytes)
	s.memory += float64(batchHeader + batch.UncompressedBytes + batch.NumRecords*recordOverhead)
}

// take returns the memory that a byte of the latest batches takes, and how many brokers send batches.
func (s *batchMeter) take() (expansion float64, brokers int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.wire > 0 {
		s.expansion = max(s.memory/s.wire, 1)
	}
	s.wire, s.memory = 0, 0
	return s.expansion, len(s.brokers)
}
