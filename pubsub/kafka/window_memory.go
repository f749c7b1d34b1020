package kafka

import (
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// The partitions of a call share one budget, with dynamic thresholds as in the buffer of a network
// switch. A partition is fetched while it has less than the unused part of the budget. Large
// partitions therefore pause first, and leave room for the others.
const (
	memoryBudget = 96 << 20
	// minShare is what a partition may have in any case, so that none starves.
	minShare = 256 << 10
	// maxResponseBytes is the memory that the records of one response should take.
	maxResponseBytes = 8 << 20
)

// share returns the size of all records of a partition at which its fetching pauses.
func (w *window) share() int { return max(w.unusedBytes, minShare) }

// readAhead returns the size of the fetched records of a partition at which its fetching pauses.
func (w *window) readAhead() int {
	return min(max(w.unusedBytes/max(2*w.backlogs, 8), minShare), maxFetchedBytes)
}

// divideBudget pauses and resumes the partitions, and returns how far each may read ahead.
func (w *window) divideBudget() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.updatePauses()
	return w.readAhead()
}

func (w *window) updatePauses() {
	w.unusedBytes, w.backlogs = memoryBudget, 0
	for _, p := range w.order {
		w.unusedBytes -= p.size()
		isNew := p.logEnd == 0 && time.Since(p.fetchedAt) < time.Second // its first fetch will tell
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
	pause := p.fetchedBytes > readAhead || p.size() >= w.share() || time.Until(p.fetchAgainAt) > 0
	if pause != p.paused {
		p.paused, p.behindSince = pause, time.Time{}
		w.setPause(p.id, pause)
	}
}

// A batchMeter measures fetched batches. Kafka limits their compressed size, and the records can take
// many times as much memory.
type batchMeter struct {
	mu           sync.Mutex
	wire, memory float64 // of the batches since the last call of take
	largest      int     // on the wire, of the same batches
}

// OnFetchBatchRead implements kgo.HookFetchBatchRead.
func (s *batchMeter) OnFetchBatchRead(_ kgo.BrokerMetadata, _ string, _ int32, batch kgo.FetchBatchMetrics) {
	const batchHeader = 61
	s.mu.Lock()
	defer s.mu.Unlock()
	s.wire += float64(batchHeader + batch.CompressedBytes)
	s.largest = max(s.largest, batchHeader+batch.CompressedBytes)
	s.memory += float64(batchHeader + batch.UncompressedBytes + batch.NumRecords*recordOverhead)
}

// take returns the memory that a byte of the latest batches takes, and the size of the largest one
// on the wire. That size is 0 if none has arrived.
func (s *batchMeter) take() (expansion float64, largest int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	expansion, largest = max(s.memory/max(s.wire, 1), 1), s.largest
	s.wire, s.memory, s.largest = 0, 0, 0
	return expansion, largest
}
