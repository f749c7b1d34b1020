package quorum

import (
	"context"
	"errors"
	"time"

	"github.com/parley-go/parley/quorum/internal/hashtree"
)

// scrubPeriod is how long a scrubber takes for all records, unless the limits of a step slow it down.
const scrubPeriod = 24 * time.Hour

// The limits of one step of a scrubber.
const (
	minScrubKeys = 8 // only if the start of the node has not read all records
	maxScrubKeys = 4096
	scrubBytes   = 1 << 20
)

// A scrubber slowly reads all records of a Storage, again and again. It finds damage in records
// that no client reads, while the other owners still have good copies.
type scrubber struct {
	records *records
	next    uint64 // hash; random at first, so that frequent restarts leave no key out
	last    time.Time
	due     float64 // records
}

func newScrubber(r *records, first uint64) *scrubber {
	return &scrubber{records: r, next: first, last: time.Now()}
}

// addDue adds the share of the records for the time since the last step.
func (s *scrubber) addDue() {
	totals, now := s.records.index.Totals(), time.Now()
	share := float64(now.Sub(s.last)) / float64(scrubPeriod)
	s.last, s.due = now, min(s.due+share*float64(totals.Keys+totals.Tombstones), maxScrubKeys)
	if s.records.memory == nil {
		s.due = max(s.due, minScrubKeys)
	}
}

func (s *scrubber) scrub(ctx context.Context) error {
	s.addDue()
	limit := int(s.due)
	if limit < 1 {
		return nil
	}
	page, err := s.records.index.List(hashtree.From(s.next), limit)
	if err != nil {
		s.next += 1 << 48 // skips a damaged part of the index, which Status reports
		return err
	}
	size := 0
	for _, e := range page {
		record, err := s.records.get(ctx, e.Key)
		s.next = e.Hash + 1
		s.due--
		if err != nil && !errors.Is(err, errDamaged) {
			return err
		}
		size += len(record.Value)
		if size >= scrubBytes {
			return nil
		}
	}
	if len(page) <= limit {
		s.next = 0
	}
	return nil
}
