package kafka

import (
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/parley-go/parley/pubsub"
)

// produceBatches stores batches of one record in a partition. Each has the partition as its number.
func (c *cluster) produceBatches(id, batches int) {
	client := c.client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	defer client.Close()
	for range batches {
		r := numbered(id, 1, 1)[0]
		r.Partition = int32(id)
		require.NoError(c.t, client.ProduceSync(c.t.Context(), r).FirstErr())
	}
}

// One fetch in each period passes, with one record. The last partition is empty.
func TestPartitionsTakeTurnsUnderAQuota(t *testing.T) {
	const rounds = 3
	for backlogs := 2; backlogs <= 5; backlogs++ {
		for period := 2; period <= 3; period++ {
			t.Run(fmt.Sprintf("%d backlogs, period %d", backlogs, period), func(t *testing.T) {
				inCluster(t, int32(backlogs+1), func(t *testing.T, c *cluster) {
					for id := range backlogs {
						c.produceBatches(id, rounds)
					}
					p := c.start(pubsub.Group{}, nil, c.throttleFetches(time.Second, func(n int) bool { return n%period != 0 })...)
					p.requireNoProblemFor(t, 40*time.Second)
					require.Len(t, p.numbers(), rounds*backlogs)
					for round := range slices.Chunk(p.numbers(), backlogs) {
						require.ElementsMatch(t, numbers(0, backlogs), round)
					}
				}, kfake.Ports(19092))
			})
		}
	}
}

// The batch of partition 0 is too large for the quota, and partition 1 gets a record every 5 s.
func TestAPartitionThatAQuotaStarvesIsReportedAndOthersGoOn(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		var isRaised atomic.Bool
		isTooLarge := func(p kmsg.FetchResponseTopicPartition) bool { return p.Partition == 0 && len(p.RecordBatches) > 0 }
		quota := c.withQuota(func(_ string, response kmsg.Response) {
			r, ok := response.(*kmsg.FetchResponse)
			if ok && !isRaised.Load() && len(r.Topics) > 0 && slices.ContainsFunc(r.Topics[0].Partitions, isTooLarge) {
				r.ThrottleMillis, r.Topics = 400, nil
			}
		})
		c.produceBatches(0, 1)
		p := c.start(pubsub.Group{}, nil, quota, kgo.DisableFetchSessions(), kgo.FetchMaxBytes(1))
		produceFor := func(d time.Duration) {
			for range d / (5 * time.Second) {
				c.produceBatches(1, 1)
				time.Sleep(5 * time.Second)
			}
		}
		produceFor(starvedAfter)
		require.NoError(t, p.Err())
		require.Greater(t, len(p.numbers()), 50)
		produceFor(3 * logEndInterval)
		require.EqualError(t, p.Err(), "partition 0 of topic orders is behind and has had no record for 5m0s, while a quota throttles the fetches")
		require.ErrorAs(t, p.Err(), new(delayError))
		isRaised.Store(true)
		time.Sleep(2 * logEndInterval)
		require.Contains(t, p.numbers(), 0)
		require.NoError(t, p.Err())
	}, kfake.Ports(19092))
}

func TestPartitionsThatNeedNoRecordDoNotStarveUnderAQuota(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		c.produceBatches(0, 1)
		c.produceBatches(1, 40)
		p := c.start(pubsub.Group{}, nil, c.throttleFetches(10*time.Second, isEven)...)
		p.requireNoProblemFor(t, starvedAfter+time.Minute)
	}, kfake.Ports(19092))
}

func TestOnlyARecentThrottleChangesTheOrderOfAFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		throttler := newThrottler(topic, slog.New(slog.DiscardHandler))
		throttler.client = newClient(t, kgo.Dialer(refuseDial))
		respond := func(ids ...int32) {
			throttler.OnBrokerRead(kgo.BrokerMetadata{}, kmsg.Fetch.Int16(), 0, 0, 0, nil)
			for _, id := range ids {
				throttler.OnFetchBatchRead(kgo.BrokerMetadata{}, topic, id, kgo.FetchBatchMetrics{})
			}
		}
		order := func() []int32 {
			_, changed := throttler.orderFetch(nil, nil, map[string][]int32{topic: {0, 1, 2, 3}})
			return changed[topic]
		}
		respond(0, 1)
		respond(2)
		require.Empty(t, order())
		respond()
		throttler.OnBrokerThrottle(kgo.BrokerMetadata{}, time.Second, true)
		require.Equal(t, []int32{3, 1, 0, 2}, order())
		time.Sleep(time.Second + stallAfter)
		require.Empty(t, order())
	})
}
