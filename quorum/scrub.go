package quorum

import (
	"context"
	"errors"

	"github.com/parley-go/parley/quorum/internal/hashtree"
)

// The limits of one step of a scrubber.
const (
	scrubKeys  = 256
	scrubBytes = 1 << 20
)

// A scrubber slowly reads all records of an indexedStorage, again and again. It finds damage in
// records that no client reads, while the other owners still have good copies.
type scrubber struct {
	records *records
	next    uint64 // hash; random at first, so that frequent restarts leave no key out
}

func (s *scrubber) scrub(ctx context.Context) error {
	page, err := s.records.index.List(hashtree.From(s.next), scrubKeys)
	if err != nil {
		s.next += 1 << 48 // skips a damaged part of the index, which Status reports
		return err
	}
	size := 0
	for _, e := range page {
		record, err := s.records.get(ctx, e.Key)
		if s.next = e.Hash + 1; err != nil && !errors.Is(err, errDamaged) {
			return err
		}
		if size += len(record.Value); size >= scrubBytes {
			return nil
		}
	}
	if len(page) <= scrubKeys {
		s.next = 0
	}
	return nil
}
