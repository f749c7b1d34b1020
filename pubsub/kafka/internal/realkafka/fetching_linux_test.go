//go:build !at_8e4f8b9

package realkafka

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/kafka"
)

// produceLarge stores records of 100 kB, each in a batch of its own.
func (o *topic) produceLarge(records []*kgo.Record) {
	o.client = o.newClient(kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(110_000))
	for _, r := range records {
		r.Value = fmt.Appendf(nil, "%-100000s", r.Value)
	}
	o.send(records...)
}

// withQuota returns the option for a client that may fetch some bytes a second from each broker.
func (o *topic) withQuota(rate float64) kgo.Opt {
	request := kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{
		Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "client-id", Name: &o.group}},
		Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: "consumer_byte_rate", Value: rate}},
	}}}
	response, err := request.RequestWith(o.t.Context(), o.client)
	require.NoError(o.t, err)
	require.NoError(o.t, kerr.ErrorForCode(response.Entries[0].ErrorCode))
	return kgo.ClientID(o.group)
}

// Each broker leads partitions, so the coordinator throttles too, for longer than a commit may take.
func TestAQuotaOnlySlowsTheReading(t *testing.T) {
	t.Parallel()
	const partitions, records = 6, 54
	o := createTopic(t, partitions)
	quota := o.withQuota(100_000)
	o.produceLarge(o.records(0, records, partitions))
	c := o.start(pubsub.Group{}, func(context.Context, pubsub.Message) error {
		pass(200 * time.Millisecond)
		return nil
	}, quota)
	c.awaitHandled(records)
	require.EqualError(t, c.stop(), context.Canceled.Error())
	require.ElementsMatch(t, numbers(0, records), c.handled.numbers())
	require.NotContains(t, c.log.String(), "commits of group")
	require.Contains(t, c.log.String(), "a quota slows the consumer")
}

// A client has no fetch session after a throttle of its first fetch, so the broker does not rotate
// the partitions. Each backlog fills more responses than the test waits for.
func TestPartitionsTakeTurnsUnderAQuota(t *testing.T) {
	needLong(t)
	t.Parallel()
	for partitions := 2; partitions <= 6; partitions++ {
		t.Run(fmt.Sprint(partitions), func(t *testing.T) {
			t.Parallel()
			const perResponse = 9
			o := createTopicOn(t, partitions, 1)
			quota := o.withQuota(100_000)
			o.produceLarge(o.records(0, 80*partitions, partitions))
			c := o.start(pubsub.Group{}, nil, quota, kgo.DisableFetchSessions())
			for responses := range partitions + 2 {
				c.awaitHandled((responses + 1) * perResponse)
			}
			handled := make([]int, partitions)
			for _, n := range c.handled.numbers() {
				handled[n%partitions]++
			}
			t.Log("records of each partition:", handled)
			require.GreaterOrEqual(t, slices.Min(handled), perResponse/2)
			require.NoError(t, c.Err())
		})
	}
}

func TestAQuotaBelowOneBatchIsAProblem(t *testing.T) {
	needLong(t)
	t.Parallel()
	o := createTopic(t, 1)
	quota := o.withQuota(5000)
	o.produceLarge(o.records(0, 1, 1))
	c := o.start(pubsub.Group{}, nil, quota)
	c.awaitProblem("a quota throttles the fetches")
	o.withQuota(1e6)
	c.awaitHandled(1)
}

// The backlogs of the other partitions never end, and the postponed key has 1.9 MB.
func TestBacklogsDoNotStopThePartitionOfAPostponedKey(t *testing.T) {
	t.Parallel()
	const partitions, records = 6, 6 * 19
	o := createTopicOn(t, partitions, 1)
	o.produceLarge(o.records(0, records, partitions))
	c := o.start(pubsub.Group{Concurrent: 16}, func(ctx context.Context, m pubsub.Message) error {
		if id, _ := kafka.Split(m.Offset); id != 0 {
			<-ctx.Done()
			return ctx.Err()
		}
		return postponing(0)(ctx, m)
	}, kafka.MemoryBudget(6<<20), kgo.FetchMaxPartitionBytes(110_000))
	o.send(kgo.KeyStringRecord("other", "999"))
	c.awaitHandled(1)
	require.Equal(t, []int{999}, c.handled.numbers())
}

// shortFetches counts the empty responses that Kafka has held for less than the limit of kgo.FetchMaxWait.
type shortFetches struct{ atomic.Int64 }

func (s *shortFetches) OnBrokerE2E(_ kgo.BrokerMetadata, key int16, e kgo.BrokerE2E) {
	if key == kmsg.Fetch.Int16() && e.Err() == nil && e.BytesRead < 1000 && e.DurationE2E() < 400*time.Millisecond {
		s.Add(1)
	}
}

// A busy partition that is resumed waits for such a fetch.
func TestKafkaSoonAnswersTheFetchOfAQuietPartition(t *testing.T) {
	t.Parallel()
	var short shortFetches
	createTopic(t, 1).start(pubsub.Group{}, nil, kgo.WithHooks(&short))
	await(t, "20 fetches were short", func() bool { return short.Load() >= 20 })
}
