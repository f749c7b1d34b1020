package quorum

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/parley-go/parley/quorum/internal/hashtree"
	"github.com/parley-go/parley/quorum/internal/parallel"
)

const (
	maxListReads  = 64        // that ListFunc has in progress
	maxChunkKeys  = 256       // whose records ListFunc takes from the Storage at a time
	maxChunkBytes = 256 << 10 // of their values, without the last one

	// ListFunc waits for its own Storage about as long as it takes to read the keys from their owners.
	ownRecordsDelay       = time.Millisecond
	ownRecordsDelayPerKey = 50 * time.Microsecond
)

// ListFunc is like [Store.List], but returns only the keys for whose value keep reports true. It is
// faster than a Get of each key, because it takes a value from this node if the owners have listed
// the same record.
//
// keep may be called concurrently, and must not modify the value.
//
// Errors: those of List and of keep.
func (s *Store) ListFunc(ctx context.Context, r Range, keep func(key string, value []byte) (bool, error)) (keys []string, next string, err error) {
	entries, next, err := s.listEntries(ctx, r, s.wallClock.now)
	if err != nil {
		return nil, "", err
	}
	entries = slices.DeleteFunc(entries, func(e hashtree.Entry) bool { return e.Key == "" })
	seen := make([]bool, len(entries))
	visit := func(i int, value []byte, hasValue bool) (err error) {
		seen[i] = true
		if hasValue {
			hasValue, err = keep(entries[i].Key, value)
		}
		if !hasValue {
			entries[i] = hashtree.Entry{}
		}
		return err
	}
	if err := s.visitOwnValues(ctx, entries, visit); err != nil {
		return nil, "", err
	}
	var others []int
	for i := range entries {
		if !seen[i] {
			others = append(others, i)
		}
	}
	if err := s.visitValuesOfOwners(ctx, entries, others, visit); err != nil {
		return nil, "", err
	}
	return keysOf(entries), next, nil
}

// A valueVisitor gets the value of the entry at a position.
type valueVisitor func(i int, value []byte, hasValue bool) error

// visitOwnValues visits the entries whose digest is that of a record of this node. It leaves out
// the remaining ones if the Storage fails or is slow, because the other owners can answer for them.
func (s *Store) visitOwnValues(ctx context.Context, entries []hashtree.Entry, visit valueVisitor) error {
	v := s.state.load().View()
	positions := make([]int, 0, len(entries))
	keys := make([]string, 0, len(entries))
	for i, e := range entries {
		if e.Digest != 0 && v.Owns(e.Key) {
			positions = append(positions, i)
			keys = append(keys, e.Key)
		}
	}
	if len(keys) == 0 {
		return nil
	}
	if err := s.begin(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, ownRecordsDelay+time.Duration(len(keys))*ownRecordsDelayPerKey)
	defer cancel()
	chunks := make(chan []Record)
	go func() {
		defer s.wg.Done()
		defer close(chunks)
		s.records.sendChunks(ctx, keys, chunks)
	}()
	for {
		var chunk []Record
		select {
		case chunk = <-chunks:
		case <-ctx.Done():
		}
		if len(chunk) == 0 {
			return nil
		}
		for j, record := range chunk {
			i := positions[j]
			if digestOf(entries[i].Key, record) != entries[i].Digest {
				continue
			}
			if err := visit(i, record.Value, true); err != nil {
				return err
			}
		}
		positions = positions[len(chunk):]
	}
}

// visitValuesOfOwners reads the entries at some positions. It begins no further read after an error.
func (s *Store) visitValuesOfOwners(ctx context.Context, entries []hashtree.Entry, positions []int, visit valueVisitor) error {
	read := Read{R: max(s.config.R, s.readOfAllWrites().R)}
	first := positions[:min(len(positions), maxListReads)]
	var taken atomic.Int64
	taken.Store(int64(len(first)))
	return parallel.EachInOrder(s.order, first, func(j, _ int) error {
		for ; j < len(positions); j = int(taken.Add(1)) - 1 {
			value, err := s.Get(ctx, entries[positions[j]].Key, read)
			if err == nil {
				newest, ok := value.Newest()
				err = visit(positions[j], newest, ok)
			}
			if err != nil {
				taken.Store(int64(len(positions)))
				return err
			}
		}
		return nil
	})
}

// A sortedReader is an index that reads many records faster than Storage.Get does.
type sortedReader interface {
	// ReadSorted returns the records of the first of some ascending keys, until their values exceed maxBytes.
	ReadSorted(keys []string, maxBytes int) ([]Record, error)
}

// sendChunks sends what the Storage has for some ascending keys, until ctx ends. It ignores errors
// and updates in progress, so the receiver must check each record by its digest.
func (r *records) sendChunks(ctx context.Context, keys []string, chunks chan<- []Record) {
	for len(keys) > 0 {
		chunk := r.readChunk(ctx, keys[:min(len(keys), maxChunkKeys)])
		if len(chunk) == 0 {
			return
		}
		select {
		case chunks <- chunk:
			keys = keys[len(chunk):]
		case <-ctx.Done():
			return
		}
	}
}

func (r *records) readChunk(ctx context.Context, keys []string) []Record {
	if reader, ok := r.index.(sortedReader); ok {
		chunk, _ := reader.ReadSorted(keys, maxChunkBytes)
		return chunk
	}
	chunk := make([]Record, 0, len(keys))
	for size := 0; len(chunk) < len(keys) && size <= maxChunkBytes && ctx.Err() == nil; {
		record, _ := r.storage.Get(keys[len(chunk)])
		chunk = append(chunk, record)
		size += len(record.Value)
	}
	return chunk
}
