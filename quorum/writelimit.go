package quorum

import (
	"context"
	"fmt"

	"golang.org/x/sync/semaphore"

	"github.com/parley-go/parley/transport"
)

// The most writes, and bytes of their values, that a node has in its Storage at once.
const (
	maxStorageWrites     = 2048
	maxStorageWriteBytes = 64 << 20
)

// A writeLimit bounds the memory of a node whose disk is slow. A call of a Storage cannot be
// cancelled, so it keeps its goroutine and its record long after the caller has left. A writeLimit is
// safe for concurrent use.
type writeLimit struct{ bytes *semaphore.Weighted }

func newWriteLimit() writeLimit { return writeLimit{semaphore.NewWeighted(maxStorageWriteBytes)} }

// acquire waits until there is room for a record. If there is room, it succeeds even if ctx has ended,
// so that a copy that arrives late needs no repair.
func (l writeLimit) acquire(ctx context.Context, r Record) error {
	weight := writeWeight(r)
	if l.bytes.TryAcquire(weight) {
		return nil
	}
	if err := l.bytes.Acquire(ctx, weight); err != nil {
		return fmt.Errorf("quorum: the storage is slow, and at its limit of %d writes or %d MiB in progress: %w",
			maxStorageWrites, maxStorageWriteBytes>>20, transport.ContextError(ctx))
	}
	return nil
}

func (l writeLimit) release(r Record) { l.bytes.Release(writeWeight(r)) }

func writeWeight(r Record) int64 {
	return int64(min(max(len(r.Value), maxStorageWriteBytes/maxStorageWrites), maxStorageWriteBytes))
}
