package quorum

import (
	"context"
	"errors"
	"fmt"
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
}

func (n *node) newBulkJob() *bulkJob {
	return &bulkJob{order: n.order, timeout: n.config.Timeout, window: firstBulkWindow}
}

// run calls operation with 0 to n-1, until it has succeeded for each.
func (b *bulkJob) run(ctx context.Context, n int, operation func(i int) error) error {
	open := make([]int, n)
	for i := range open {
		open[i] = i
	}
	lastSuccess := time.Now()
	for len(open) > 0 {
		tried := open[:min(b.window, len(open))]
		began := time.Now()
		failed, cause, err := b.try(ctx, tried, operation)
		if err != nil {
			return err
		}
		open = append(open[len(tried):], failed...)
		if len(failed) < len(tried) {
			lastSuccess = time.Now()
		}
		if len(failed) == 0 {
			b.adaptWindow(len(tried), time.Since(began))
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
// one of them as cause. Any other error ends the job.
func (b *bulkJob) try(ctx context.Context, indexes []int, operation func(i int) error) (failed []int, cause, err error) {
	causes := make([]error, len(indexes))
	err = parallel.EachInOrder(b.order, indexes, func(position, i int) error {
		err := operation(i)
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
func (b *bulkJob) adaptWindow(operations int, took time.Duration) {
	switch {
	case operations < b.window:
	case took < b.timeout/4:
		b.window = min(2*b.window, maxBatch)
	case took > b.timeout/2:
		b.window = max(b.window/2, 1)
	}
}
