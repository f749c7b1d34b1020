package kafka

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/parley-go/parley/pubsub"
)

// wholeTopic is the partition that the client names for an error of all partitions.
const wholeTopic = -1

// fetchErrorPause is the pause of a partition after an error. The client would fetch again at once.
const fetchErrorPause = 250 * time.Millisecond

// fetchLoop moves records from the client into the window. It never waits for handlers. The window
// pauses the partitions that have enough records.
func (m *member) fetchLoop(ctx context.Context, limitFetches func()) {
	for ctx.Err() == nil {
		m.poll(ctx)
		limitFetches()
	}
}

// A poll is one call of PollFetches.
type poll struct {
	cancel context.CancelFunc
	ended  chan struct{} // its records are in the window
}

func (m *member) poll(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	p := &poll{cancel, make(chan struct{})}
	defer close(p.ended)
	m.latestPoll.Store(p)
	m.client.PollFetches(ctx).EachPartition(m.takeFetch)
	m.client.AllowRebalance() // the caller may have passed kgo.BlockRebalanceOnPoll
}

// endPoll returns when no record of an earlier assignment can enter the window any more.
func (m *member) endPoll(ctx context.Context) error {
	if p := m.latestPoll.Load(); p != nil {
		p.cancel()
		select {
		case <-p.ended:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

// fetchLimiter returns a function that fits the next responses to the unused memory, within the
// caller's limit. It leaves the limit of a partition alone. A fetch session keeps that one until the
// partition has had records, and larger batches would then arrive one by one.
func (m *member) fetchLimiter() func() {
	maxBytes, _ := m.client.OptValue(kgo.FetchMaxBytes).(int32)
	maxPartitionBytes, _ := m.client.OptValue(kgo.FetchMaxPartitionBytes).(int32)
	return func() {
		expansion, brokers := m.batches.take()
		onWire := 1 + float64(m.window.divideBudget(brokers))/expansion
		m.client.UpdateFetchMaxBytes(int32(min(float64(maxBytes), onWire)), maxPartitionBytes)
	}
}

func (m *member) takeFetch(f kgo.FetchTopicPartition) {
	if len(f.Records) > 0 {
		m.takeRecords(f.FetchPartition)
	}
	session, isSession := errors.AsType[*kgo.ErrGroupSession](f.Err)
	loss, isLoss := errors.AsType[*kgo.ErrDataLoss](f.Err)
	switch {
	case errors.Is(f.Err, context.Canceled), errors.Is(f.Err, kgo.ErrClientClosed): // the poll has ended
	case isSession:
		m.report(groupProblem, fmt.Errorf("cannot be a member of group %s: %w", m.Name, session.Err))
	case isLoss:
		m.Logger.WarnContext(m.stopping, "kafka: the cluster has lost records", "error", loss)
	case f.Err != nil && f.Partition == wholeTopic:
		m.report(fetchProblem(wholeTopic), fmt.Errorf("cannot read topic %s: %w", m.topic, f.Err))
	case f.Err != nil:
		m.window.delayFetch(f.Partition)
		m.report(fetchProblem(f.Partition), fmt.Errorf("cannot read partition %d of topic %s: %w", f.Partition, m.topic, f.Err))
	default:
		m.problems.set(fetchProblem(f.Partition), nil)
	}
}

func (m *member) takeRecords(f kgo.FetchPartition) {
	first, last := f.Records[0].Offset, f.Records[len(f.Records)-1].Offset
	if f.Partition > maxPartition || last > maxOffset {
		m.fail(fmt.Errorf("%w: offset %d of partition %d: the limits are %d and %d",
			pubsub.ErrInvalid, last, f.Partition, int64(maxOffset), maxPartition))
		return
	}
	records := make([]*record, len(f.Records))
	for i, r := range f.Records {
		records[i] = copyRecord(r)
	}
	dropped, wentBack := m.window.add(f.Partition, records, f.LogStartOffset, f.HighWatermark)
	if dropped > 0 {
		m.Logger.WarnContext(m.stopping, "kafka: retention has deleted records before they were read", "partition", f.Partition, "offsets", dropped)
	}
	if wentBack {
		m.Logger.WarnContext(m.stopping, "kafka: reading a partition again, because it no longer has the position of the group", "partition", f.Partition, "offset", first)
	}
}

// endFetchProblems ends the problems that have not come again and hold up no record. The client
// does not report a fetch without records, nor the end of an error of the whole topic.
func (m *member) endFetchProblems(ids []int32) {
	end := func(about subject, affected ...int32) {
		seen := m.problems.lastSeen(about)
		if time.Since(seen) >= logEndInterval && m.window.needNoFetch(affected, seen) {
			m.problems.set(about, nil)
		}
	}
	end(fetchProblem(wholeTopic), ids...)
	for _, id := range ids {
		end(fetchProblem(id), id)
	}
}
