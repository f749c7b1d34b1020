package quorum

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/parley-go/parley/internal/wait"
	"github.com/parley-go/parley/quorum/internal/parallel"
)

const (
	firstBulkWindow = 16              // operations at a time
	maxBulkOutage   = time.Minute     // without any success, after which a job gives up
	maxBulkRefusal  = 5 * time.Second // the limit if the owners refuse; it gives them time to replace damaged records
)

// A bulkJob runs many operations that are safe to repeat. It runs as many at a time as the links
// and the disks complete well within the timeout, and repeats those that have found no quorum.
type bulkJob struct {
	order   parallel.Order
	timeout time.Duration // of one operation
	window  int
	bytes   int  // limits a window, because it may have grown with much smaller values
	busy    bool // a window has not been fast; until then, bytes limits only those above firstBulkWindow
	// latency is the part of an operation that no window can shorten. It is the time of the fastest
	// operation in a full window, and at most a third of the timeout.
	latency time.Duration
}

func (n *node) newBulkJob() *bulkJob {
	return &bulkJob{order: n.order, timeout: n.config.Timeout, window: firstBulkWindow, latency: n.config.Timeout / 3}
}

// run calls operation with 0 to n-1, until it has succeeded for each. sizes has the bytes of the n
// values, or zeros if they are unknown.
func (b *bulkJob) run(ctx context.Context, sizes []int, operation func(i int) error) error {
	open := make([]int, len(sizes))
	for i := range open {
		open[i] = i
	}
	lastSuccess := time.Now()
	for len(open) > 0 {
		bytes := b.fitWindow(open, sizes)
		tried := open[:min(b.window, len(open))]
		times := make([]time.Duration, len(tried))
		failed, cause, err := b.try(ctx, tried, times, operation)
		if err != nil {
			return err
		}
		open = append(open[len(tried):], failed...)
		if len(failed) < len(tried) {
			lastSuccess = time.Now()
		}
		if len(failed) == 0 {
			b.adaptWindow(times, bytes)
			continue
		}
		if limit := repeatLimit(cause); time.Since(lastSuccess) >= limit {
			return fmt.Errorf("%w (repeated for %v)", cause, limit)
		}
		b.window = max(len(tried)/2, 1)
		if err := wait.Sleep(ctx, min(b.timeout, maxRetry)); err != nil {
			return fmt.Errorf("%w (%w)", cause, err)
		}
	}
	return nil
}

// fitWindow narrows the window until its values fit, and returns their bytes.
func (b *bulkJob) fitWindow(open, sizes []int) (bytes int) {
	for n, i := range open[:min(b.window, len(open))] {
		limited := n >= firstBulkWindow || b.busy && n > 0
		if limited && bytes+sizes[i] > b.bytes {
			b.window = n
			break
		}
		bytes += sizes[i]
	}
	return bytes
}

// repeatLimit returns for how long a job repeats an operation that has failed with cause. The limit is
// short if the end of an outage would not help, because too many owners refuse the operation.
func repeatLimit(cause error) time.Duration {
	var short *QuorumError
	if !errors.As(cause, &short) {
		return maxBulkOutage
	}
	refusals := 0
	for _, e := range short.Failed {
		if errors.Is(e, ErrSkew) || errors.Is(e, ErrCorrupt) {
			refusals++
		}
	}
	if refusals > 0 && short.Nodes-refusals < short.Need {
		return maxBulkRefusal
	}
	return maxBulkOutage
}

// try runs some operations at the same time. It returns those that may work later, and the error of
// one of them as cause. Any other error ends the job. times gets how long each one took.
func (b *bulkJob) try(ctx context.Context, indexes []int, times []time.Duration, operation func(i int) error) (failed []int, cause, err error) {
	causes := make([]error, len(indexes))
	began := time.Now()
	err = parallel.EachInOrder(b.order, indexes, func(position, i int) error {
		err := operation(i)
		times[position] = time.Since(began)
		if !errors.Is(err, ErrQuorum) || errors.Is(err, ErrClosed) || ctx.Err() != nil {
			return err
		}
		causes[position] = err
		return nil
	})
	for position, c := range causes {
		if c != nil {
			failed, cause = append(failed, indexes[position]), c
		}
	}
	return failed, cause, err
}

// adaptWindow is told how long some operations took that have all succeeded. Other callers share
// the links, and must not get timeouts.
func (b *bulkJob) adaptWindow(times []time.Duration, bytes int) {
	if len(times) < b.window {
		return
	}
	b.latency = min(b.latency, slices.Min(times))
	switch waited, spare := slices.Max(times)-b.latency, b.timeout-b.latency; {
	case waited < spare/4:
		b.window = min(2*b.window, maxBatch)
		b.bytes = max(b.bytes, 2*bytes)
	case waited > spare/2:
		b.window = max(b.window/2, 1)
		b.bytes, b.busy = bytes/2, true
	default:
		b.bytes, b.busy = max(b.bytes, bytes), true
	}
}
