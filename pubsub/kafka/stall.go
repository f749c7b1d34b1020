package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// stallAfter is how long a partition may wait for Kafka without an error before it is a problem.
const stallAfter = 30 * time.Second

// starvedAfter is how long a partition may wait for its turn under a quota before it is a problem.
const starvedAfter = 5 * time.Minute

// longestTransaction is the default of transaction.max.timeout.ms. A longer one counts as hanging.
const longestTransaction = 15 * time.Minute

// A stall is the wait of a partition that is behind its end, and gets no records.
type stall struct {
	position int64
	since    time.Time
}

// A delayError is a problem that is expected to end by itself.
type delayError struct{ error }

// OnlyDelays makes package metrics/prometheus report a warning.
func (delayError) OnlyDelays() bool { return true }

// checkStarved returns a delayError if a partition has waited too long under a quota, and otherwise nil.
func (m *member) checkStarved(id int32, s stall) error {
	if time.Since(s.since) < starvedAfter {
		return nil
	}
	return delayError{fmt.Errorf("partition %d of topic %s is behind and has had no record for %v, while %w", id, m.topic, starvedAfter, errThrottled)}
}

// explainStalls returns why one of some partitions gets no records although it is behind its end.
// The client is silent about errors that it retries, open transactions, and offsets without
// records, so the member asks the leader itself. Any other error takes precedence over a delayError.
func (m *member) explainStalls(ctx context.Context, stalls map[int32]stall) error {
	if len(stalls) == 0 {
		return nil
	}
	began := time.Now()
	described, _, err := m.describeTopic(ctx, m.topic)
	if err != nil {
		return fmt.Errorf("cannot read topic %s: %w", m.topic, err)
	}
	var delay error
	hasUsedQuota := false // the records of fetchOnce are discarded, but count against a quota
	for id, s := range stalls {
		if isSlowed, err := m.throttler.explainStall(id); hasUsedQuota && isSlowed && err == nil {
			delay = cmp.Or(delay, m.checkStarved(id, s))
			continue
		}
		f, next, err := m.fetchOnce(ctx, described, id, s.position)
		hasUsedQuota = hasUsedQuota || len(f.Records) > 0
		if err == nil && len(f.Records) == 0 {
			m.window.noteGap(id, s.position, next)
		}
		isSlowed, quotaErr := m.throttler.explainStall(id)
		if errors.Is(err, errThrottled) || isSlowed && len(f.Records) > 0 {
			f, err = kgo.FetchPartition{}, quotaErr
			delay = cmp.Or(delay, m.checkStarved(id, s))
		}
		switch {
		case err != nil:
			return fmt.Errorf("cannot read partition %d of topic %s: %w", id, m.topic, err)
		case len(f.Records) > 0:
			return fmt.Errorf("cannot read partition %d of topic %s: its leader has records, but none has arrived for %v", id, m.topic, stallAfter)
		case f.LastStableOffset < f.HighWatermark:
			err := fmt.Errorf("partition %d of topic %s waits for an open transaction at offset %d", id, m.topic, f.LastStableOffset)
			if time.Since(s.since) > longestTransaction {
				return err
			}
			delay = delayError{err}
		}
		if time.Since(began) > requestTimeout { // the others have their turn in the next round
			break
		}
	}
	return delay
}

// fetchOnce reads a few batches from the leader of a partition, and returns the offset after them.
func (m *member) fetchOnce(ctx context.Context, described kmsg.MetadataResponseTopic, id int32, offset int64) (_ kgo.FetchPartition, next int64, _ error) {
	i := slices.IndexFunc(described.Partitions, func(p kmsg.MetadataResponseTopicPartition) bool { return p.Partition == id && p.Leader >= 0 })
	if i < 0 {
		return kgo.FetchPartition{}, 0, kerr.LeaderNotAvailable
	}
	leader := described.Partitions[i].Leader
	if m.throttler.isThrottling(leader) {
		return kgo.FetchPartition{}, 0, errThrottled
	}
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = id, offset, 64<<10
	request := kmsg.NewPtrFetchRequest()
	request.IsolationLevel = readCommitted
	request.Topics = []kmsg.FetchRequestTopic{{Topic: m.topic, TopicID: m.topicID, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	ctx, cancel := context.WithTimeout(ctx, stallAfter) // it waits behind a fetch of the client
	defer cancel()
	response, err := request.RequestWith(ctx, m.client.Broker(int(leader)))
	if err != nil {
		return kgo.FetchPartition{}, 0, err
	}
	if len(response.Topics) == 0 && response.ThrottleMillis > 0 {
		return kgo.FetchPartition{}, 0, errThrottled
	}
	if len(response.Topics) != 1 || len(response.Topics[0].Partitions) != 1 {
		return kgo.FetchPartition{}, 0, errors.Join(errors.New("its leader says nothing about it"), kerr.ErrorForCode(response.ErrorCode))
	}
	opts := kgo.ProcessFetchPartitionOpts{KeepControlRecords: true, Offset: offset, IsolationLevel: kgo.ReadCommitted(), Topic: m.topic, Partition: id}
	f, next := kgo.ProcessFetchPartition(opts, &response.Topics[0].Partitions[0], kgo.DefaultDecompressor(), nil)
	return f, next, f.Err
}
