package realkafka

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/retry"
)

// The test is not parallel, because Consume waits only a few seconds for a late broker.
func TestNewTopicsAreFound(t *testing.T) {
	rounds := 5
	if *long {
		rounds = 50
	}
	var consumers []*consumer
	for range rounds {
		o := newTopic(t, 1)
		o.create(o.name, 1, nil)
		o.create(o.deadLetters(), 1, nil)
		consumers = append(consumers, o.start(pubsub.Group{}, nil))
		t.Cleanup(func() {
			o.remove(o.name)
			o.remove(o.deadLetters())
		})
		o.awaitReplicas(3)
	}
	missed := 0
	for _, c := range consumers {
		await(t, "the consumer has joined or ended", func() bool { return c.Err() == nil || c.hasEnded() })
		if errors.Is(c.stop(), pubsub.ErrNotFound) {
			missed++
		}
	}
	require.Zero(t, missed, "of %d calls have ended with ErrNotFound", rounds)
}

// A handler ends just after the topic is created again, so that a commit for the old topic follows.
func TestATopicThatIsCreatedAgainIsReadFromItsStart(t *testing.T) {
	t.Parallel()
	o := createTopic(t, 1)
	o.produce(0, 20, 20)
	finish := make(chan struct{})
	first := o.start(pubsub.Group{Concurrent: 2, Grace: patience}, func(ctx context.Context, m pubsub.Message) error {
		if numberOf(m) != 19 {
			return nil
		}
		select {
		case <-finish:
		case <-ctx.Done():
		}
		return nil
	})
	o.awaitCommitted(19)
	o.remove(o.name)
	o.create(o.name, 1, nil)
	o.awaitReplicas(3)
	close(finish)
	o.client = o.newClient()
	o.produce(100, 50, 50)
	await(t, "the consumer ends or goes on", func() bool { return first.hasEnded() || len(first.handled.numbers()) >= 70 })
	t.Logf("the first consumer has returned %q, and left %d commits", first.stop(), len(o.commits()))

	second := o.start(pubsub.Group{}, nil)
	o.awaitCommitted(50)
	require.Subset(t, append(first.handled.numbers(), second.handled.numbers()...), numbers(100, 50))
}

func TestTheRecordsBehindACompactedRecordArrive(t *testing.T) {
	t.Parallel()
	o := createTopic(t, 1, "cleanup.policy=compact", "segment.ms=1000", "min.cleanable.dirty.ratio=0.01")
	o.produce(0, 5, 5)
	o.leaveUnsettled(4)
	o.produce(5, 1, 5)
	await(t, "record 0 is compacted away", func() bool {
		o.send(kgo.KeyStringRecord("filler", "-1")) // closes the segment
		reader := o.newClient(kgo.ConsumeTopics(o.name))
		defer reader.Close()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		records := reader.PollFetches(ctx).Records()
		pass(time.Second)
		return len(records) > 0 && records[0].Offset > 0
	})
	c := o.start(pubsub.Group{}, nil)
	await(t, "record 5 is handled", func() bool { return slices.Contains(c.handled.numbers(), 5) })
	require.Equal(t, 1, c.Status().Dropped)
}

func TestRecordsThatRetentionDeletesAreCounted(t *testing.T) {
	t.Parallel()
	o := createTopic(t, 1)
	o.produce(0, 5, 5)
	o.leaveUnsettled(4)
	o.produce(5, 20, 5)
	o.configure(o.name, "retention.ms", "5000")
	request := kmsg.NewPtrListOffsetsRequest()
	request.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: o.name, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: -2}}}}
	await(t, "all records are deleted", func() bool {
		response, err := request.RequestWith(t.Context(), o.client)
		return err == nil && response.Topics[0].Partitions[0].Offset == 25
	})
	o.configure(o.name, "retention.ms", "-1")
	o.produce(25, 1, 5)
	c := o.start(pubsub.Group{}, nil)
	c.awaitHandled(1)
	require.Equal(t, 21, c.Status().Dropped)
	await(t, "the loss is logged", func() bool { return strings.Contains(c.log.String(), "retention has deleted records") })
}

func TestErrNamesAnOpenTransaction(t *testing.T) {
	t.Parallel()
	o := createTopic(t, 1)
	other := o.withNewGroup()
	o.produce(0, 1, 1)
	reading := o.start(pubsub.Group{}, nil)
	reading.awaitHandled(1)

	producer := o.newClient(kgo.TransactionalID(o.name), kgo.TransactionTimeout(10*time.Minute))
	await(t, "the producer has an ID", func() bool { return producer.BeginTransaction() == nil })
	require.NoError(t, producer.ProduceSync(t.Context(), o.records(1, 1, 1)...).FirstErr())
	other.commitInTransaction(producer)
	producer.Close()
	o.produce(2, 1, 1)
	joining := other.start(pubsub.Group{}, nil)
	reading.awaitProblem("transaction")
	joining.awaitProblem("transaction")

	successor := o.newClient(kgo.TransactionalID(o.name))
	await(t, "the transaction is aborted", func() bool { return successor.BeginTransaction() == nil })
	for group, c := range map[*topic]*consumer{o: reading, other: joining} {
		group.awaitCommitted(4) // with the marker
		c.awaitHealthy()
		require.Equal(t, []int{0, 2}, c.handled.numbers())
	}
}

func (o *topic) commitInTransaction(producer *kgo.Client) {
	id, epoch, err := producer.ProducerID(o.t.Context())
	require.NoError(o.t, err)
	added, err := (&kmsg.AddOffsetsToTxnRequest{TransactionalID: o.name, ProducerID: id, ProducerEpoch: epoch, Group: o.group}).RequestWith(o.t.Context(), producer)
	require.NoError(o.t, err)
	require.NoError(o.t, kerr.ErrorForCode(added.ErrorCode))
	topics, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &o.name}}}).RequestWith(o.t.Context(), producer)
	require.NoError(o.t, err)
	request := kmsg.NewPtrTxnOffsetCommitRequest()
	request.TransactionalID, request.ProducerID, request.ProducerEpoch, request.Group = o.name, id, epoch, o.group
	request.Topics = []kmsg.TxnOffsetCommitRequestTopic{{
		Topic: o.name, TopicID: topics.Topics[0].TopicID, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 1, LeaderEpoch: -1}},
	}}
	await(o.t, "the offset is pending", func() bool {
		response, err := request.RequestWith(o.t.Context(), producer)
		return err == nil && response.Topics[0].Partitions[0].ErrorCode == 0
	})
}

// checkLetterWaits expects that the dead-letter topic refuses a letter until cure is called.
func checkLetterWaits(o *topic, problem string, cure func()) {
	records := o.records(0, 4, 2)
	records[0].Headers = []kgo.RecordHeader{{Key: "noise", Value: fmt.Append(nil, numbers(0, 5000))}}
	o.send(records...)
	c := o.start(pubsub.Group{}, func(_ context.Context, m pubsub.Message) error {
		if numberOf(m) == 0 {
			return retry.Permanent(errors.New("poison"))
		}
		return nil
	})
	c.awaitHandled(2)
	c.awaitProblem(problem)
	require.Equal(o.t, []int{1, 3}, c.handled.numbers())
	cure()
	c.awaitHandled(3)
	c.awaitHealthy()
}

func TestADeadLetterThatIsTooLargeHoldsUpOnlyItsKey(t *testing.T) {
	t.Parallel()
	o := createTopic(t, 1)
	o.configure(o.deadLetters(), "max.message.bytes", "1000")
	checkLetterWaits(o, "max.message.bytes", func() { o.configure(o.deadLetters(), "max.message.bytes", "1000000") })
}

func TestResetAndExpiredOffsets(t *testing.T) {
	t.Parallel()
	o := createTopic(t, 1)
	o.produce(0, 10, 10)
	o.leaveUnsettled(9)
	said, err := java("org.apache.kafka.tools.consumer.group.ConsumerGroupCommand", "--bootstrap-server", strings.Join(servers.brokers(), ","),
		"--timeout", "120000", "--group", o.group, "--topic", o.name, "--reset-offsets", "--to-offset", "4", "--execute").CombinedOutput()
	require.NoError(t, err, "%s", said)
	c := o.start(pubsub.Group{}, nil)
	o.awaitCommitted(10)
	require.Equal(t, numbers(4, 6), c.handled.numbers(), "%s", said)
	if !*long {
		return
	}
	require.ErrorIs(t, c.stop(), context.Canceled)
	pass(2 * time.Minute)
	o.awaitCommitted(0)
	c = o.start(pubsub.Group{}, nil)
	o.awaitCommitted(10)
	require.Equal(t, numbers(0, 10), c.handled.numbers())
}

func TestAHotKeyStaysInOrder(t *testing.T) {
	t.Parallel()
	const n = 50
	o := createTopic(t, 1)
	o.produce(0, n, 1)
	c := o.start(pubsub.Group{Concurrent: 8}, nil)
	c.awaitHandled(1)
	began := time.Now()
	c.awaitHandled(n)
	t.Logf("%.0f records a second", n/time.Since(began).Seconds())
	require.Equal(t, numbers(0, n), slices.Compact(c.handled.numbers()))
}

// Kafka stores a commit as one batch, for which its default limit is 1 MiB.
func TestCheckpointsOfMoreThanOneMiBAreCommitted(t *testing.T) {
	needLong(t)
	const partitions, keys = 800, 800 * 500
	o := createTopicOn(t, partitions, 1)
	defer o.remove(o.name)
	o.produce(0, keys, keys)
	var postponed atomic.Int64
	group := pubsub.Group{Concurrent: 64, Window: keys, Lease: time.Minute, Logger: slog.New(slog.DiscardHandler)}
	c := o.start(group, func(context.Context, pubsub.Message) error {
		postponed.Add(1)
		return pubsub.Postpone(nil, time.Hour)
	})
	await(t, "all records are postponed", func() bool { return postponed.Load() >= keys || c.hasEnded() })
	pass(20 * time.Second) // a commit of all partitions is due
	require.NoError(t, c.Err())
	require.EqualError(t, c.stop(), context.Canceled.Error())
	size := 0
	for _, p := range o.commits() {
		size += len(*p.Metadata)
	}
	require.Greater(t, size, 1<<20)
}
