// Package kafka compares pubsub/kafka with the ways in which programs use franz-go alone.
//
// The cluster is kfake with three brokers, in the same process and on loopback. It is not a real
// Kafka. Like Kafka 4, it delays each commit by 5 ms. The topic has 8 partitions, and uncompressed
// records of 1 KiB whose 1,000 keys take turns. Each run is a new group that reads the whole topic.
// It is timed from the start of the first handler to the end of the last one.
//
//   - parley has 64 handlers. It keeps each key in order, and commits before a key goes on.
//   - per-partition has a goroutine for each partition, which is how franz-go keeps keys in order.
//   - workers passes the records of a poll loop to 64 goroutines. It keeps no order, and a crash
//     can lose records.
//
// The last two mark their records, and franz-go commits the marks every 5 s. per-partition keeps the
// order and loses nothing. But after a crash it repeats the records of up to 5 s, while Parley
// repeats at most one record of each key. It counts for the lead only with slow handlers, where its
// rare commits can only favour it.
//
// The processor time is that of the whole life of a consumer, and includes that of kfake.
package kafka

import (
	"cmp"
	"context"
	"crypto/rand"
	"flag"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/parley-go/parley/bench/internal/processor"
	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/kafka"
)

const (
	partitions  = 8
	keys        = 1000
	handlers    = 64
	commitDelay = 5 * time.Millisecond
)

var realBrokers = flag.String("brokers", "", "the `addresses` of a disposable Kafka in place of kfake, separated by commas; it keeps the topics")

// Each handler sleeps for 1 ms, as if it called a database. The topic has 16,000 records. Slower commits
// lower the lead. The step kafka-bench of .ci/run measures it on three brokers of Apache Kafka.
func BenchmarkSlowHandlers(b *testing.B) {
	c := startCluster(b, 16_000)
	run := func(name string, consume consumer) {
		b.Run("handler=1ms/impl="+name, func(b *testing.B) {
			total := c.measure(b, consume, time.Millisecond)
			b.ReportMetric(total.records/total.elapsed.Seconds(), "records/s")
			b.ReportMetric(total.processor.Seconds()*1e6/total.records, "cpu-µs/op")
		})
	}
	run("parley", consumeWithParley)
	run("per-partition", consumePerPartition)
}

// The handlers do nothing, so this is the price of tracking and committing each key. The topic has
// 100,000 records. The row of commits measures a start: franz-go ends within its first 5 s, and commits once.
//
// The column rounds is franz-go with Parley's bound on repeats. In each round, a goroutine for each partition
// handles records until a key would come a second time. One commit for all partitions ends the round.
func BenchmarkEmptyHandlers(b *testing.B) {
	c := startCluster(b, 100_000)
	run := func(name string, consume consumer) {
		b.Run("handler=empty/impl="+name, func(b *testing.B) {
			total := c.measure(b, consume, 0)
			b.ReportMetric(total.processor.Seconds()*1e6/total.records, "cpu-µs/record")
			b.ReportMetric(1000*total.commits/total.records, "commits/1000-records")
		})
	}
	run("parley", consumeWithParley)
	run("rounds", consumeInRounds)
	run("per-partition/without=a commit before a key goes on", consumePerPartition)
	run("workers/without=order and safe commits", consumeWithWorkers)
}

type cluster struct {
	admin   *kgo.Client
	brokers kgo.Opt
	topic   string
	records int64
	commits atomic.Int64 // only kfake counts them
}

func startCluster(b *testing.B, records int) *cluster {
	if testing.Short() {
		records = keys
	}
	c := &cluster{records: int64(records)}
	addresses := strings.Split(*realBrokers, ",")
	if *realBrokers == "" {
		addresses = c.startFake(b)
	}
	c.brokers = kgo.SeedBrokers(addresses...)
	c.topic = rand.Text()
	var err error
	c.admin, err = kgo.NewClient(c.brokers, kgo.DefaultProduceTopic(c.topic), kgo.ProducerBatchCompression(kgo.NoCompression()))
	require.NoError(b, err)
	b.Cleanup(c.admin.Close)
	c.createTopic(b, c.topic, partitions)
	value, all := make([]byte, 1024), make([]*kgo.Record, records)
	for i := range all {
		all[i] = kgo.KeySliceRecord([]byte(strconv.Itoa(i%keys)), value)
	}
	require.NoError(b, c.admin.ProduceSync(b.Context(), all...).FirstErr())
	return c
}

func (c *cluster) startFake(b *testing.B) (addresses []string) {
	fake := kfake.MustCluster()
	b.Cleanup(fake.Close)
	fake.ControlKey(int16(kmsg.OffsetCommit), func(kmsg.Request) (kmsg.Response, error, bool) {
		fake.KeepControl()
		c.commits.Add(1)
		fake.SleepControl(func() { time.Sleep(commitDelay) })
		return nil, nil, false
	})
	return fake.ListenAddrs()
}

func (c *cluster) createTopic(b *testing.B, name string, partitions int32) {
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: partitions, ReplicationFactor: -1}}
	response, err := request.RequestWith(b.Context(), c.admin)
	require.NoError(b, err)
	require.NoError(b, kerr.ErrorForCode(response.Topics[0].ErrorCode))
}

// A consumer calls handle for each record until ctx ends.
type consumer func(ctx context.Context, brokers kgo.Opt, topic, group string, handle func()) error

type totals struct {
	records, commits   float64
	elapsed, processor time.Duration
}

// measure counts processor time and commits for the whole life of a consumer, because its fetches
// begin before its handlers.
func (c *cluster) measure(b *testing.B, consume consumer, work time.Duration) (total totals) {
	for b.Loop() {
		group := rand.Text()
		c.createTopic(b, kafka.DeadLetterTopic(c.topic, group), 1)
		ctx, stop := context.WithTimeout(b.Context(), time.Minute)
		var first sync.Once
		var began time.Time
		var handled atomic.Int64
		c.commits.Store(0)
		before := processor.Time(b)
		err := consume(ctx, c.brokers, c.topic, group, func() {
			first.Do(func() { began = time.Now() })
			time.Sleep(work)
			if handled.Add(1) == c.records {
				total.elapsed += time.Since(began)
				stop()
			}
		})
		total.processor += processor.Time(b) - before
		stop()
		require.ErrorIs(b, err, context.Canceled)
		require.Equal(b, c.records, handled.Load())
		total.records += float64(c.records)
		total.commits += float64(c.commits.Load())
	}
	b.ReportMetric(0, "ns/op")
	return total
}

func consumeWithParley(ctx context.Context, brokers kgo.Opt, topic, group string, handle func()) error {
	return kafka.Consume(ctx, topic, pubsub.Group{Name: group, Concurrent: handlers}, func(context.Context, pubsub.Message) error {
		handle()
		return nil
	}, brokers)
}

func newPlainClient(brokers kgo.Opt, topic, group string) (*kgo.Client, error) {
	return kgo.NewClient(brokers, kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.AutoCommitMarks())
}

func consumePerPartition(ctx context.Context, brokers kgo.Opt, topic, group string, handle func()) error {
	client, err := newPlainClient(brokers, topic, group)
	if err != nil {
		return err
	}
	defer client.Close()
	var running sync.WaitGroup
	defer running.Wait()
	var queues [partitions]chan []*kgo.Record
	for i := range queues {
		queues[i] = make(chan []*kgo.Record, 64) // so that no partition waits for another
		defer close(queues[i])
		running.Go(func() {
			for records := range queues[i] {
				for range records {
					handle()
				}
				client.MarkCommitRecords(records...)
			}
		})
	}
	for ctx.Err() == nil {
		client.PollFetches(ctx).EachPartition(func(p kgo.FetchTopicPartition) {
			if len(p.Records) > 0 {
				queues[p.Partition] <- p.Records
			}
		})
	}
	return ctx.Err()
}

func consumeInRounds(ctx context.Context, brokers kgo.Opt, topic, group string, handle func()) error {
	client, err := kgo.NewClient(brokers, kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit())
	if err != nil {
		return err
	}
	defer client.Close()
	var backlogs [partitions][]*kgo.Record
	for waiting := 0; ctx.Err() == nil; {
		var pollCtx context.Context // with nil, a poll takes only what has arrived
		if waiting == 0 {
			pollCtx = ctx
		}
		client.PollFetches(pollCtx).EachPartition(func(p kgo.FetchTopicPartition) {
			if len(p.Records) > 0 {
				backlogs[p.Partition] = append(backlogs[p.Partition], p.Records...)
				waiting += len(p.Records)
			}
		})
		var running sync.WaitGroup
		var lastRecords []*kgo.Record
		for i, backlog := range backlogs {
			count := countUntilAKeyRepeats(backlog)
			if count == 0 {
				continue
			}
			running.Go(func() {
				for range count {
					handle()
				}
			})
			lastRecords = append(lastRecords, backlog[count-1])
			backlogs[i] = backlog[count:]
			waiting -= count
		}
		running.Wait()
		if err := client.CommitRecords(ctx, lastRecords...); err != nil {
			return cmp.Or(ctx.Err(), err)
		}
	}
	return ctx.Err()
}

// countUntilAKeyRepeats returns how many records at the beginning have different keys.
func countUntilAKeyRepeats(records []*kgo.Record) int {
	seen := make(map[string]bool, keys/partitions)
	for i, r := range records {
		if seen[string(r.Key)] {
			return i
		}
		seen[string(r.Key)] = true
	}
	return len(records)
}

func consumeWithWorkers(ctx context.Context, brokers kgo.Opt, topic, group string, handle func()) error {
	client, err := newPlainClient(brokers, topic, group)
	if err != nil {
		return err
	}
	defer client.Close()
	var running sync.WaitGroup
	defer running.Wait()
	queue := make(chan *kgo.Record)
	defer close(queue)
	for range handlers {
		running.Go(func() {
			for r := range queue {
				handle()
				client.MarkCommitRecords(r)
			}
		})
	}
	for ctx.Err() == nil {
		client.PollFetches(ctx).EachRecord(func(r *kgo.Record) { queue <- r })
	}
	return ctx.Err()
}
