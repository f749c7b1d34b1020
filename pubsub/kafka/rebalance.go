package kafka

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/parley-go/parley/pubsub"
)

// cancelWait is how long a partition that leaves waits for handlers whose contexts have ended.
const cancelWait = time.Second

// errExpelled ends a member that has got a new ID while it had partitions. franz-go does that if
// the group removes the member during a rebalance, and would read on as if no other member could
// have had the partitions in between. Only a new client reads their commits again.
var errExpelled = errors.New("kafka: the group has removed this consumer")

var errNotCommitted = errors.New("kafka: the last results are not committed, so their records will be delivered again")

// onJoined runs after each rebalance, before onOffsetsFetched.
func (m *member) onJoined(_ context.Context, client *kgo.Client, _ map[string][]int32) {
	id, _ := client.GroupMetadata()
	if !m.window.setMemberID(id) {
		m.window.remove(m.window.partitionIDs())
		m.fail(errExpelled)
		return
	}
	m.problems.set(groupProblem, nil)
}

// onOffsetsFetched gets the commits of the new partitions. After an error, the client joins again.
func (m *member) onOffsetsFetched(ctx context.Context, _ *kgo.Client, response *kmsg.OffsetFetchResponse) error {
	if m.stopping.Err() != nil {
		return nil
	}
	var fresh []int32
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return fmt.Errorf("reading the commit of partition %d: %w", p.Partition, err)
			}
			if p.Offset < 0 {
				fresh = append(fresh, p.Partition)
			} else {
				m.window.assign(p.Partition, m.checkpointOf(p))
			}
		}
	}
	starts, err := m.findStarts(ctx, fresh)
	for id, offset := range starts {
		m.window.assign(id, checkpoint{end: offset, epoch: noEpoch})
	}
	return err
}

func (m *member) checkpointOf(p kmsg.OffsetFetchResponseTopicPartition) checkpoint {
	metadata := ""
	if p.Metadata != nil {
		metadata = *p.Metadata
	}
	c, err := parseCommit(m.topic, p.Partition, p.Offset, metadata)
	if err != nil {
		m.Logger.WarnContext(m.stopping, "kafka: ignoring the metadata of a commit, delivering all records from its offset on",
			"reason", err, "partition", p.Partition, "offset", p.Offset)
	}
	c.epoch = p.LeaderEpoch
	return c
}

// adjustOffsets makes the client read from where onOffsetsFetched has placed the partitions.
func (m *member) adjustOffsets(_ context.Context, offsets map[string]map[int32]kgo.Offset) (map[string]map[int32]kgo.Offset, error) {
	if _, ok := m.Start.(pubsub.Since); !ok {
		return offsets, nil
	}
	for id, fetched := range offsets[m.topic] {
		if start := m.window.position(id); start != noOffset && fetched.EpochOffset().Offset < 0 {
			offsets[m.topic][id] = kgo.NewOffset().At(start)
		}
	}
	return offsets, nil
}

func (m *member) onRevoked(ctx context.Context, _ *kgo.Client, topics map[string][]int32) {
	if err := m.handOver(ctx, topics[m.topic], m.Grace); err != nil {
		m.Logger.WarnContext(ctx, "kafka: partitions have moved before their last commit", "error", err, "partitions", topics[m.topic])
	}
}

func (m *member) onLost(_ context.Context, _ *kgo.Client, topics map[string][]int32) {
	m.removePartitions(topics[m.topic])
}

// handOver gives up partitions after their handlers have returned and a commit has stored the
// results. Each wait has a limit, because the whole group waits meanwhile.
func (m *member) handOver(ctx context.Context, ids []int32, grace time.Duration) error {
	defer m.removePartitions(ids)
	m.window.stopDeliveries(ids)
	m.window.awaitIdle(ctx, ids, grace)
	m.window.cancelHandlers(ids)
	m.window.awaitIdle(ctx, ids, cancelWait)
	if !m.window.awaitCommit(ctx, ids, requestTimeout) {
		return errors.Join(errNotCommitted, m.problems.get(commitProblem))
	}
	return nil
}

func (m *member) removePartitions(ids []int32) {
	m.window.remove(ids)
	for _, id := range ids {
		m.problems.set(fetchProblem(id), nil)
	}
}
