package kafka

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/retry"
)

// This file has the ways in which parallel consumers of Kafka are known to lose records or to hang.

// leaveUnsettled runs a consumer that postpones some records, and stops it.
func (c *cluster) leaveUnsettled(which func(n int) bool) {
	p := c.start(pubsub.Group{}, postponing(which))
	settle()
	require.ErrorIs(c.t, p.stop(), context.Canceled)
}

func TestRecordsBehindAHeadThatRetentionDeletesAreDelivered(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.produce(numbered(0, 10, 1)...)
		c.leaveUnsettled(always)
		require.NoError(t, c.DeleteRecords(topic, 0, 1))
		p := c.start(pubsub.Group{}, nil)
		settle()
		require.Equal(t, numbers(1, 9), p.numbers())
		require.Equal(t, 1, p.Status().Dropped)
	})
}

func TestRecordsThatRetentionDeletesBeforeTheyAreReadCountAsDropped(t *testing.T) {
	for head, dropped := range map[int]int{-1: 3, 1: 4} {
		inCluster(t, 1, func(t *testing.T, c *cluster) {
			c.produce(numbered(0, 4, 10)...)
			c.leaveUnsettled(func(n int) bool { return n == head })
			c.produce(numbered(4, 4, 10)...)
			require.NoError(t, c.DeleteRecords(topic, 0, 7))
			p := c.start(pubsub.Group{}, nil)
			settle()
			require.Equal(t, []int{7}, p.numbers())
			require.Equal(t, dropped, p.Status().Dropped)
			require.Contains(t, p.logged(), "retention has deleted records")
		})
	}
}

func TestRecordsThatRetentionHasDeletedDoNotCountAsWaiting(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.produce(numbered(0, 4, 4)...)
		c.leaveUnsettled(always)
		require.NoError(t, c.DeleteRecords(topic, 0, 4))
		p := c.start(pubsub.Group{}, nil)
		time.Sleep(time.Minute)
		require.Zero(t, p.Status().Waiting)
	})
}

func TestRecordsBehindAHeadThatCompactionDeletesAreDelivered(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		require.NoError(t, c.DeleteTopic(topic))
		require.NoError(t, c.CreateTopic(topic, 1, map[string]string{"cleanup.policy": "compact"}))
		for i, key := range []string{"a", "b", "b", "c"} {
			c.produce(kgo.KeyStringRecord(key, fmt.Sprint(i)))
		}
		c.leaveUnsettled(func(n int) bool { return n < 2 })
		c.Compact()
		require.Len(t, c.readAll(topic), 3)
		p := c.start(pubsub.Group{}, nil)
		settle()
		require.Equal(t, []int{0, 2, 3}, p.sortedNumbers(), "3 comes again, because the key of 1 is unknown")
	})
}

func TestAHeadThatIsSettledBeforeTheRestOfItsKeyIsReadLosesNothing(t *testing.T) {
	for _, outage := range []time.Duration{0, 2 * stallAfter} {
		inCluster(t, 1, func(t *testing.T, c *cluster) {
			for _, r := range numbered(0, 6, 5) { // a batch for each
				c.produce(r)
			}
			c.leaveUnsettled(func(n int) bool { return n == 0 })
			failFetches := c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Fetch}, Err: kerr.LeaderNotAvailable, Count: -1, When: func(r kmsg.Request) bool {
				topics := r.(*kmsg.FetchRequest).Topics
				return len(topics) == 0 || topics[0].Partitions[0].FetchOffset > 0
			}})
			second := c.start(pubsub.Group{}, nil, kgo.FetchMaxPartitionBytes(1), kgo.DisableFetchSessions())
			settle()
			require.Equal(t, []int{0}, second.numbers())
			time.Sleep(outage)
			require.ErrorIs(t, second.stop(), context.Canceled)

			failFetches.Remove()
			third := c.start(pubsub.Group{}, nil)
			settle()
			require.Equal(t, []int{0, 5}, third.numbers())
		})
	}
}

func TestMetadataThatCannotBeTrustedSkipsNoRecord(t *testing.T) {
	allSettled := checkpoint{heads: []listedHead{{offset: 2}}, end: 10}
	valid := allSettled.metadata(topic, 0)
	for name, metadata := range map[string]string{
		"of another program":   "bgAJAAEC",
		"of franz-go":          "kgo-0b5cd0f3-7d27",
		"cut":                  valid[:len(valid)-1],
		"of another partition": allSettled.metadata(topic, 1),
		"of another offset":    checkpoint{heads: []listedHead{{offset: 1}}, end: 10}.metadata(topic, 0),
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, 1, func(t *testing.T, c *cluster) {
				c.produce(numbered(0, 10, 10)...)
				c.commitAsTool(2, metadata)
				p := c.start(pubsub.Group{}, nil)
				settle()
				require.Equal(t, numbers(2, 8), p.numbers())
				require.Contains(t, p.logged(), "ignoring the metadata")
			})
		})
	}
}

func TestACommitBeyondTheEndOfTheLogSkipsNoRecord(t *testing.T) {
	for _, lost := range []checkpoint{{end: 50}, {heads: []listedHead{{offset: 0}}, end: 50}} {
		inCluster(t, 1, func(t *testing.T, c *cluster) {
			c.produce(numbered(0, 10, 10)...)
			c.commitAsTool(lost.offset(), lost.metadata(topic, 0))
			p := c.start(pubsub.Group{}, nil)
			settle()
			require.Equal(t, numbers(0, 10), p.numbers())
			require.EqualValues(t, 10, c.committed(0).Offset)
			require.Equal(t, lost.offset() > 0, strings.Contains(p.logged(), "reading a partition again"))
		})
	}
}

func TestOffsetsThatKafkaUsesAgainAreDeliveredAgain(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.produce(numbered(0, 2, 4)...)
		c.produce(numbered(2, 2, 4)...)
		p := c.start(pubsub.Group{Backoff: retry.Constant(time.Minute)}, func(_ context.Context, m pubsub.Message) error {
			if numberOf(m) == 0 && m.Delivery == 1 {
				return errors.New("once")
			}
			return nil
		})
		settle()
		c.lostFrom.Store(2)
		require.NoError(t, c.MoveTopicPartition(topic, 0, (c.LeaderFor(topic, 0)+1)%3))
		settle()
		require.Contains(t, p.logged(), "the cluster has lost records")
		require.ErrorContains(t, p.Err(), "partition 0 has stopped, because Kafka uses its offsets again")
		time.Sleep(time.Minute)
		require.Equal(t, []int{1, 2, 3, 0, 2, 3}, p.numbers())
	})
}

func TestAskedWaitIsNotShorterThanTheBackoff(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.produce(numbered(0, 1, 1)...)
		repair := time.Now().Add(time.Minute)
		p := c.start(pubsub.Group{MaxDeliveries: 2, Backoff: retry.Constant(time.Minute)}, func(context.Context, pubsub.Message) error {
			if time.Now().Before(repair) {
				return retry.After(errors.New("throttled"), 0)
			}
			return nil
		})
		settle()
		time.Sleep(time.Minute)
		require.Equal(t, []int{0}, p.numbers())
	})
}

func TestFailingKeysStopAPartitionBeforeItsMetadataIsTooLong(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		const n = 6000
		c.produce(numbered(0, n, n)...)
		first := c.start(pubsub.Group{Concurrent: 64}, postponing(func(n int) bool { return n%10 == 0 }))
		settle()
		const want = "partition 0 has stopped, because it has the limit of 500 unfinished keys; the last error was: the bank is closed"
		require.EqualError(t, first.Err(), want)
		require.Equal(t, 1, strings.Count(first.logged(), want))
		require.True(t, first.Status().WindowFull)
		require.Equal(t, maxHeads, first.Status().Retrying)
		require.Equal(t, n-len(first.numbers()), first.Status().Unsettled())
		require.LessOrEqual(t, c.longestMetadata.Load(), int64(1400+originLength))
		require.ErrorIs(t, first.stop(), context.Canceled)

		second := c.start(pubsub.Group{Concurrent: 64}, nil)
		settle()
		require.Len(t, second.numbers(), n-len(first.numbers()))
	})
}

func TestAPausedPartitionResumesWhenItComesBack(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		const n = 1400 // each partition has 500 heads, and more than maxFetchedBytes after them
		records := numbered(0, n, n)
		for i, r := range records {
			r.Partition = int32(i % 2)
			if i >= 2*maxHeads {
				r.Value = fmt.Appendf(nil, "%-30000s", r.Value)
			}
		}
		require.NoError(t, c.client(kgo.RecordPartitioner(kgo.ManualPartitioner())).ProduceSync(t.Context(), records...).FirstErr())
		reopens := time.Now().Add(time.Minute)
		untilReopening := func(context.Context, pubsub.Message) error {
			if d := time.Until(reopens); d > 0 {
				return pubsub.Postpone(nil, d)
			}
			return nil
		}
		first := c.start(pubsub.Group{}, untilReopening)
		settle()
		require.ErrorContains(t, first.Err(), "2 partitions have stopped")
		c.produce(numbered(n, 10, n+10)...) // no fetch sees them
		time.Sleep(logEndInterval + time.Second)
		require.Equal(t, n+10, first.Status().Unsettled())
		second := c.start(pubsub.Group{}, untilReopening)
		settle()
		require.Equal(t, maxHeads, second.Status().Retrying)
		require.ErrorIs(t, second.stop(), context.Canceled)
		time.Sleep(time.Minute)
		require.Equal(t, numbers(0, n+10), first.sortedNumbers())
	})
}

func TestARevocationWaitsNeitherForCommitsNorForHandlersWithoutEnd(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		c.produce(numbered(0, 20, 20)...)
		finish := make(chan struct{})
		defer close(finish)
		first := c.start(pubsub.Group{Concurrent: 20}, func(_ context.Context, m pubsub.Message) error {
			if numberOf(m) >= 10 {
				<-finish
			}
			return pubsub.Postpone(nil, time.Hour)
		})
		settle()
		firstID := c.GroupInfo(groupName).Members[0].MemberID
		c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.OffsetCommit}, Err: kerr.CoordinatorLoadInProgress, Count: -1, When: func(r kmsg.Request) bool {
			return r.(*kmsg.OffsetCommitRequest).MemberID == firstID
		}})
		c.produce(numbered(-20, 20, 20)...) // so that there is something to commit
		second := c.start(pubsub.Group{}, nil)
		time.Sleep(12 * time.Second)
		require.NotEmpty(t, second.numbers())
		require.ErrorContains(t, first.Err(), "commits of group billing fail")
	})
}

func TestNoKeyGoesOnWhileCommitsFail(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		p := c.start(pubsub.Group{}, nil)
		c.produce(numbered(0, 2, 2)...)
		settle()
		fault := c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.OffsetCommit}, Err: kerr.UnknownServerError, Count: -1})
		c.produce(numbered(2, 8, 2)...)
		settle()
		require.Equal(t, numbers(0, 4), p.numbers())
		require.ErrorIs(t, p.Err(), kerr.UnknownServerError)
		require.Equal(t, 1, strings.Count(p.logged(), "commits of group billing fail: UNKNOWN_SERVER_ERROR"))

		fault.Remove()
		settle()
		require.Equal(t, numbers(0, 10), p.sortedNumbers())
		require.NoError(t, p.Err())
		require.Contains(t, p.logged(), "a problem has ended")
	})
}

func TestALateCommitReleasesNoKeyAndIsRepaired(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.produce(numbered(0, 1, 1)...)
		p := c.start(pubsub.Group{}, func(_ context.Context, m pubsub.Message) error {
			if numberOf(m) == 1 {
				c.commitDelay.Store(int64(2 * requestTimeout))
			}
			return nil
		})
		settle()
		c.produce(numbered(1, 9, 1)...)
		time.Sleep(requestTimeout + time.Second)
		require.Equal(t, []int{0, 1}, p.numbers())
		require.ErrorIs(t, p.Err(), context.DeadlineExceeded)
		settle()
		require.Equal(t, numbers(0, 10), p.numbers())

		_, err := c.delayedCommit.Load().RequestWith(t.Context(), c.client()) // as if the network had kept it
		require.NoError(t, err)
		require.EqualValues(t, 2, c.committed(0).Offset)
		settle()
		require.EqualValues(t, 10, c.committed(0).Offset)
	})
}

func TestCommitsPassTransactionMarkersAndAbortedRecords(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		producer := c.client(kgo.TransactionalID("shop"))
		for i, end := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit, kgo.TryAbort} {
			require.NoError(t, producer.BeginTransaction())
			require.NoError(t, producer.ProduceSync(t.Context(), numbered(2*i, 2, 1)...).FirstErr())
			require.NoError(t, producer.EndTransaction(t.Context(), end))
		}
		p := c.start(pubsub.Group{}, nil)
		settle()
		require.Equal(t, []int{2, 3}, p.numbers())
		require.Equal(t, c.PartitionInfo(topic, 0).HighWatermark, c.committed(0).Offset)
		require.Zero(t, p.Status().Unsettled())
	})
}

func TestRecordsBehindAnOpenTransactionCountAsWaiting(t *testing.T) {
	for _, before := range []int{0, 1} { // without a record, the group has no position yet
		inCluster(t, 1, func(t *testing.T, c *cluster) {
			c.produce(numbered(0, before, 1)...)
			producer := c.client(kgo.TransactionalID("shop"), kgo.TransactionTimeout(5*time.Minute))
			require.NoError(t, producer.BeginTransaction())
			require.NoError(t, producer.ProduceSync(t.Context(), numbered(before, 1, 1)...).FirstErr())
			c.produce(numbered(before+1, 2, 1)...)
			p := c.start(pubsub.Group{}, nil)
			time.Sleep(3 * logEndInterval)
			require.Equal(t, 3, p.Status().Waiting)
			require.NoError(t, p.Err())
			time.Sleep(stallAfter)
			require.EqualError(t, p.Err(), fmt.Sprint("partition 0 of topic orders waits for an open transaction at offset ", before))

			require.NoError(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
			settle()
			require.Equal(t, numbers(0, before+3), p.numbers())
			require.Zero(t, p.Status().Waiting)
			settle()
			require.NoError(t, p.Err())
		})
	}
}

func TestAnOpenTransactionOnlyDelaysUntilItHangs(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		producer := c.client(kgo.TransactionalID("shop"), kgo.TransactionTimeout(time.Hour), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		require.NoError(t, producer.BeginTransaction())
		p := c.start(pubsub.Group{}, nil)
		var delay interface{ OnlyDelays() bool }
		for id := range int32(2) {
			require.NoError(t, producer.ProduceSync(t.Context(), &kgo.Record{Partition: id}).FirstErr())
			time.Sleep(longestTransaction / 2)
			require.ErrorAs(t, p.Err(), &delay)
			require.True(t, delay.OnlyDelays())
		}
		time.Sleep(2 * logEndInterval)
		for range 10 { // the shorter wait of partition 1 never hides it
			time.Sleep(logEndInterval)
			require.ErrorContains(t, p.Err(), "partition 0 of topic orders waits for an open transaction")
			require.NotErrorAs(t, p.Err(), &delay)
		}
	}, kfake.Ports(19092), kfake.BrokerConfigs(map[string]string{"transaction.max.timeout.ms": "3600000"}))
}

func TestANewPartitionIsReadFromItsStart(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		p := c.start(pubsub.Group{}, nil, kgo.MetadataMaxAge(time.Minute))
		settle()
		request := kmsg.NewPtrCreatePartitionsRequest()
		request.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: topic, Count: 2}}
		_, err := request.RequestWith(t.Context(), c.client())
		require.NoError(t, err)
		record := numbered(0, 1, 1)[0]
		record.Partition = 1
		require.NoError(t, c.client(kgo.RecordPartitioner(kgo.ManualPartitioner())).ProduceSync(t.Context(), record).FirstErr())
		time.Sleep(time.Minute)
		require.Equal(t, []int{0}, p.numbers())
	})
}

func TestAMemberThatIsRemovedDuringARebalanceReadsTheCommitsAgain(t *testing.T) {
	rejoinAfter(t, kerr.UnknownMemberID)
}

// After this answer, franz-go joins with a new ID, and does not report the loss of its partitions.
func TestAMemberThatGetsANewIDReadsTheCommitsAgain(t *testing.T) {
	require.Contains(t, rejoinAfter(t, kerr.MemberIDRequired), "the group has removed this consumer")
}

// rejoinAfter refuses the join of a member that has a partition, checks that the member reads the
// commits again, and returns its log.
func rejoinAfter(t *testing.T, refusal *kerr.Error) (logged string) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.produce(numbered(0, 4, 4)...)
		first := c.start(pubsub.Group{}, postponing(func(n int) bool { return n == 1 }))
		settle()
		id := c.GroupInfo(groupName).Members[0].MemberID
		c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.JoinGroup}, Err: refusal, TopLevel: true, When: func(r kmsg.Request) bool {
			return r.(*kmsg.JoinGroupRequest).MemberID == id
		}})
		second := c.start(pubsub.Group{}, postponing(always))
		time.Sleep(2 * time.Minute) // the group waits for the old ID
		require.ErrorIs(t, second.stop(), context.Canceled)
		c.produce(numbered(4, 1, 5)...)
		settle()
		synctest.Wait()
		require.Equal(t, []int{0, 2, 3, 4}, first.numbers())
		require.NoError(t, first.Err())
		logged = first.logged()
	})
	return logged
}

// The cluster loses the records from offset 5 on while the group has no consumer. kfake cannot
// truncate a log, so the test repeats the commit over a log that a new leader has continued. A topic
// keeps its ID through an election, so the commit gets the ID of the second topic.
func TestOffsetsThatKafkaUsesAgainBetweenOwnersAreDelivered(t *testing.T) {
	for _, head := range []int{-1, 2, 7} {
		var commit kfake.GroupCommit
		inCluster(t, 1, func(t *testing.T, c *cluster) {
			c.produce(numbered(0, 10, 10)...)
			c.leaveUnsettled(func(n int) bool { return n == head })
			commit = c.committed(0)
		})
		inCluster(t, 1, func(t *testing.T, c *cluster) {
			c.produce(numbered(0, 5, 10)...)
			c.lostFrom.Store(5)
			require.NoError(t, c.MoveTopicPartition(topic, 0, (c.LeaderFor(topic, 0)+1)%3))
			c.produce(numbered(100, 8, 200)...)
			sameTopic := newOrigin("kfake", c.TopicInfo(topic).TopicID)
			c.commitWithEpoch(commit.Offset, commit.LeaderEpoch, strings.TrimRight(commit.Metadata, "\n\r")+sameTopic.suffix())
			p := c.start(pubsub.Group{}, nil)
			settle()
			want := numbers(100, 8)
			if head == 2 {
				want = append([]int{2}, want...)
			}
			require.Equal(t, want, p.numbers(), "head %d", head)
		})
	}
}

func TestADeadLetterThatIsTooLargeHoldsUpOnlyItsKey(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		limitLetters := func(size string) {
			request := kmsg.NewPtrIncrementalAlterConfigsRequest()
			request.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
				ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: deadTopic,
				Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "max.message.bytes", Value: &size}},
			}}
			_, err := request.RequestWith(t.Context(), c.client())
			require.NoError(t, err)
		}
		limitLetters("10000")
		records := numbered(0, 6, 3)
		records[0].Value = fmt.Appendf(nil, "%-999900s", records[0].Value) // its letter exceeds the default of the client too
		c.produce(records...)
		p := c.start(pubsub.Group{Concurrent: 3}, func(ctx context.Context, m pubsub.Message) error {
			if numberOf(m) < 3 {
				return giveUp(ctx, m)
			}
			return nil
		})
		settle()
		require.Equal(t, []int{4, 5}, p.sortedNumbers())
		require.ErrorContains(t, p.Err(), "offset 0 of partition 0")
		require.ErrorContains(t, p.Err(), "max.message.bytes")
		require.Zero(t, c.committed(0).Offset)

		limitLetters("2000000")
		settle()
		require.Equal(t, []int{3, 4, 5}, p.sortedNumbers())
		require.NoError(t, p.Err())
		require.Len(t, c.readAll(deadTopic), 3)
	})
}
