package jetstream

import (
	"context"

	"github.com/nats-io/nats.go"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/jetstream/internal/header"
)

const generationBytes = 8 << 20

// A recordCache reads ahead, and keeps the latest records in two generations.
type recordCache struct {
	streamReader
	current, previous map[uint64]record
	bytes             int // that were added to current
	readAhead, hits   int // of the latest batch

	count, largestSize int // of all records so far
	meanSize           int // of the latest batch
}

// get returns a record. The caller must not change it. end limits reading ahead.
func (c *recordCache) get(ctx context.Context, sequence, end uint64) (record, error) {
	r, ok := c.current[sequence]
	if !ok {
		r, ok = c.previous[sequence]
	}
	if ok {
		c.hits++
		return r, nil
	}
	// Batches grow while their records are used, and stay small for scattered retries.
	c.readAhead, c.hits = min(4*(c.hits+1), batchMessages), 0
	records, err := c.read(ctx, sequence, int(min(max(end, sequence+1)-sequence, uint64(c.readAhead))))
	if err != nil {
		return r, err
	}
	c.add(records)
	return records[0], nil
}

// preload reads the first of some scattered records in one round trip. It ignores failures,
// because get reads a missing record again.
func (c *recordCache) preload(ctx context.Context, sequences []uint64) {
	var requests []*nats.Msg
	for _, sequence := range sequences[:min(len(sequences), c.preloadLimit())] {
		if !c.has(sequence) {
			requests = append(requests, c.directRequest(`{"seq":%d}`, sequence))
		}
	}
	c.add(c.getDirect(ctx, nil, requests...))
}

// preloadLimit returns how many records preload may ask for. The server cannot limit the size of
// the replies together, so the limit follows the sizes that the cache has seen.
func (c *recordCache) preloadLimit() int {
	if c.count == 0 {
		return maxSingleGets
	}
	fitIntoBuffer := max(maxSingleGets, min(c.count, maxSingleGets*pubsub.MaxValue/c.largestSize))
	return min(batchMessages, fitIntoBuffer, 1+generationBytes/2/c.meanSize)
}

func (c *recordCache) add(records []record) {
	if len(records) == 0 {
		return
	}
	if c.current == nil || c.bytes > generationBytes {
		c.evict()
	}
	total := 0
	for _, r := range records {
		const overhead = 1 << 10 // mostly the map of headers
		size := overhead + len(r.data) + 2*len(r.header.Get(header.Name))
		c.current[r.sequence] = r
		c.largestSize = max(c.largestSize, size)
		total += size
	}
	c.bytes += total
	c.count += len(records)
	c.meanSize = total / len(records)
}

// evict drops the older generation.
func (c *recordCache) evict() { c.current, c.previous, c.bytes = map[uint64]record{}, c.current, 0 }

// has reports whether get needs no request.
func (c *recordCache) has(sequence uint64) bool {
	return c.current[sequence].sequence != 0 || c.previous[sequence].sequence != 0
}
