package kafka

import (
	"context"
	"errors"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/retry"
)

func (c *cluster) removeLeader(partition int32) *kfake.FaultHandle {
	return c.Fault(kfake.Fault{
		Keys: []kmsg.Key{kmsg.Fetch, kmsg.ListOffsets, kmsg.OffsetForLeaderEpoch}, Topic: topic, Partitions: []int32{partition}, Err: kerr.LeaderNotAvailable, Count: -1,
	})
}

func TestARestartWhileAPartitionHasNoLeaderRepeatsNothing(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.fetchDelay.Store(int64(50 * time.Millisecond))
		c.produce(numbered(0, 100, 100)...)
		c.leaveUnsettled(isZero)
		outage := c.removeLeader(0)
		second := c.start(pubsub.Group{}, nil)
		time.Sleep(3 * stallAfter)
		require.ErrorIs(t, second.stop(), context.Canceled)
		outage.Remove()
		third := c.start(pubsub.Group{}, nil)
		settle()
		require.Equal(t, []int{0}, third.numbers())
	})
}

func TestAReplayEndsWhenRetentionHasDeletedItsRange(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.produce(numbered(0, 4, 4)...)
		c.leaveUnsettled(isZero)
		require.NoError(t, c.DeleteRecords(topic, 0, 4))
		p := c.start(pubsub.Group{}, nil)
		time.Sleep(2 * stallAfter)
		require.EqualValues(t, 4, c.committed(0).Offset)
		c.produce(numbered(4, 1, 4)...)
		settle()
		require.Equal(t, []int{4}, p.numbers())
		require.Equal(t, 1, p.Status().Dropped)
	})
}

func TestOffsetsWithoutRecordsAtTheEndAreNoProblem(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.produce(numbered(0, 2, 2)...)
		c.leaveUnsettled(isZero)
		// kfake never compacts the last batch, so the test lets the log end later.
		c.ControlKey(int16(kmsg.ListOffsets), func(request kmsg.Request) (kmsg.Response, error, bool) {
			c.KeepControl()
			asked := request.(*kmsg.ListOffsetsRequest).Topics[0]
			if asked.Topic != topic || asked.Partitions[0].Timestamp != atLogEnd {
				return nil, nil, false
			}
			response := request.ResponseKind().(*kmsg.ListOffsetsResponse)
			response.Topics = []kmsg.ListOffsetsResponseTopic{{Topic: topic, Partitions: []kmsg.ListOffsetsResponseTopicPartition{{Offset: 5}}}}
			return response, nil, true
		})
		p := c.start(pubsub.Group{}, nil)
		time.Sleep(4 * stallAfter)
		require.Equal(t, []int{0}, p.numbers())
		require.Empty(t, p.logged())
	})
}

func TestResultsAreStoredBeforeHandlersHaveReachedTheLastUnsettledRecord(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.produce(numbered(0, 400, 400)...)
		c.leaveUnsettled(always)
		second := c.start(pubsub.Group{Concurrent: 4, Grace: time.Minute}, working(time.Second, always))
		settle()
		require.ErrorIs(t, second.stop(), context.Canceled)
		require.NotEmpty(t, second.numbers())
		third := c.start(pubsub.Group{}, nil)
		settle()
		require.ElementsMatch(t, numbers(0, 400), append(second.numbers(), third.numbers()...))
	})
}

func TestWindowAlsoLimitsTheRecordsOfAnEarlierOwner(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.produce(numbered(0, 20, 20)...)
		c.leaveUnsettled(always)
		p := c.start(pubsub.Group{Window: 5, Backoff: retry.Constant(time.Hour)}, func(context.Context, pubsub.Message) error {
			return errors.New("down")
		})
		settle()
		require.Equal(t, 5, p.Status().Retrying)
		require.True(t, p.Status().WindowFull)
	})
}

// The oldest member joins again after its handlers, when the slow one has learned what to give up.
// It then waits for the answer to that join.
func TestAConsumerThatStopsDuringARebalanceLeaves(t *testing.T) {
	inCluster(t, 6, func(t *testing.T, c *cluster) {
		group := pubsub.Group{Concurrent: 8, Grace: 30 * time.Second, Lease: time.Minute}
		oldest := c.start(group, working(5*time.Second, always))
		settle()
		c.start(group, working(time.Hour, always))
		settle()
		for id := range int32(6) {
			c.produceTo(id, numbered(0, 1, 1)...)
		}
		time.Sleep(time.Second) // the handlers begin
		c.start(group, nil)
		settle()
		require.Equal(t, "PreparingRebalance", c.GroupInfo(groupName).State)
		require.ErrorIs(t, oldest.stop(), context.Canceled)
		require.Len(t, c.GroupInfo(groupName).Members, 2)
	})
}

func TestAPartitionThatStaysGoesOnWhileAnotherOneMoves(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		group := pubsub.Group{Concurrent: 8, Grace: time.Minute}
		first := c.start(group, working(time.Hour, isZero))
		for id := range int32(2) {
			c.produceTo(id, numbered(0, 1, 1)...)
		}
		settle()
		c.start(group, nil)
		settle()
		for id := range int32(2) {
			c.produceTo(id, numbered(1, 10, 20)...)
		}
		settle()
		require.Equal(t, numbers(1, 10), first.sortedNumbers())
	})
}

func TestTheCallerMayBlockRebalancesOnPoll(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		c.produce(numbered(0, 20, 20)...)
		c.start(pubsub.Group{}, postponing(always), kgo.BlockRebalanceOnPoll())
		settle()
		second := c.start(pubsub.Group{}, nil, kgo.BlockRebalanceOnPoll())
		settle()
		require.NotEmpty(t, second.numbers())
	})
}

func TestRefusedConnectionsCancelHandlersOnlyAfterALease(t *testing.T) {
	for outage, handled := range map[time.Duration]int{3 * time.Second: 1, 30 * time.Second: 1, 3 * time.Minute: 2} {
		inCluster(t, 1, func(t *testing.T, c *cluster) {
			c.produce(numbered(0, 1, 1)...)
			var calls atomic.Int32
			p := c.start(pubsub.Group{Lease: time.Minute}, func(ctx context.Context, m pubsub.Message) error {
				calls.Add(1)
				return working(150*time.Second, always)(ctx, m)
			})
			settle()
			p.refused.Store(true)
			time.Sleep(outage)
			require.ErrorContains(t, p.Err(), "connection refused")
			p.refused.Store(false)
			time.Sleep(3 * time.Minute)
			require.EqualValues(t, handled, calls.Load())
			require.Equal(t, []int{0}, p.numbers())
		})
	}
}

// The dialer may keep its error, and the logger may pass it to another goroutine.
func TestAFailedDialIsRetriedWithoutAChangeToItsError(t *testing.T) {
	for _, cause := range []error{os.NewSyscallError("connect", syscall.ECONNREFUSED), &net.DNSError{IsNotFound: true}} {
		failure := &net.OpError{Op: "dial", Err: cause}
		var hooks clientCounter
		client, err := newRetryingClient([]kgo.Opt{
			kgo.WithHooks(&hooks),
			kgo.Dialer(func(context.Context, string, string) (net.Conn, error) { return nil, failure }),
		}, func() bool { return true })
		require.NoError(t, err)
		_, err = client.OptValue(kgo.Dialer).(dialFunc)(t.Context(), "tcp", "")
		client.Close()
		require.True(t, kgo.IsRetryableBrokerErr(err))
		require.ErrorIs(t, err, cause)
		require.EqualError(t, err, failure.Error())
		require.Same(t, cause, failure.Err)
		require.EqualValues(t, 1, hooks)
	}
}

type clientCounter int

func (c *clientCounter) OnNewClient(*kgo.Client) { *c++ }

func TestFetchesThatFailAreAProblemAndAreNotRepeatedAtOnce(t *testing.T) {
	for _, cause := range []*kerr.Error{kerr.CorruptMessage, kerr.KafkaStorageError, kerr.UnknownServerError} {
		inCluster(t, 1, func(t *testing.T, c *cluster) {
			c.fetchDelay.Store(int64(10 * time.Millisecond))
			c.produce(numbered(0, 1, 1)...)
			fault := c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Fetch}, Topic: topic, Err: cause, Count: -1})
			p := c.start(pubsub.Group{}, nil)
			time.Sleep(time.Minute)
			require.ErrorIs(t, p.Err(), cause)
			require.Less(t, fault.Hits(), 600)
			fault.Remove()
			time.Sleep(3 * logEndInterval)
			require.Equal(t, []int{0}, p.numbers())
			require.NoError(t, p.Err())
		})
	}
}

func TestCommitsThatCannotBeReadAreAProblem(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		fault := c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.OffsetFetch}, Err: kerr.UnstableOffsetCommit, Count: -1})
		p := c.start(pubsub.Group{}, nil)
		time.Sleep(2 * stallAfter)
		require.ErrorContains(t, p.Err(), "cannot read the commits of group billing")
		fault.Remove()
		settle()
		require.NoError(t, p.Err())
	})
}

func TestAQuietTopicIsNoProblem(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		p := c.start(pubsub.Group{}, nil)
		for i := range 2 {
			time.Sleep(2 * stallAfter)
			c.produceTo(0, numbered(i, 1, 1)...)
		}
		settle()
		require.Len(t, p.numbers(), 2)
		require.Empty(t, p.logged())
	})
}

func TestSinceReadsTheOtherPartitionsWhileOneHasNoLeader(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		c.produceTo(1, numbered(0, 1, 1)...)
		settle()
		since := pubsub.Since(time.Now())
		c.produceTo(0, numbered(1, 1, 1)...)
		c.produceTo(1, numbered(2, 1, 1)...)
		outage := c.removeLeader(1)
		p := c.start(pubsub.Group{Start: since}, nil)
		time.Sleep(2 * time.Minute)
		require.Equal(t, []int{1}, p.numbers())
		require.ErrorIs(t, p.Err(), kerr.LeaderNotAvailable)
		require.EqualValues(t, 1, c.GroupInfo(groupName).Epoch)
		outage.Remove()
		time.Sleep(time.Minute)
		require.Equal(t, []int{1, 2}, p.numbers())
		require.NoError(t, p.Err())
	})
}

func TestALargeCommitIsSplit(t *testing.T) {
	const partitions = 300
	inCluster(t, partitions, func(t *testing.T, c *cluster) {
		c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.OffsetCommit}, Err: kerr.InvalidCommitOffsetSize, Count: -1, When: func(r kmsg.Request) bool {
			return len(r.AppendTo(nil)) > 1<<20
		}})
		full := checkpoint{end: maxHeads << 34}
		for i := range int64(maxHeads) {
			full.heads = append(full.heads, listedHead{offset: i << 34})
		}
		var all commit
		for id := range int32(partitions) {
			all.parts = append(all.parts, commitPart{partition: &partition{id: id}, checkpoint: full})
		}
		m := &member{start: newGroupStart(pubsub.Oldest), settings: settings{Group: pubsub.Group{Name: groupName}, topic: topic}, client: c.client(), topicID: c.TopicInfo(topic).TopicID}
		require.NoError(t, m.sendCommit(t.Context(), all, -1))
		require.Len(t, c.GroupInfo(groupName).Commits[topic], partitions)
	})
}

// The commit was carried to a cluster that lacks the last records, and new ones take their offsets.
func TestAReplayEndsWhenTheLogEndsBeforeItsRange(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.produce(numbered(0, 5, 5)...)
		c.commitWithEpoch(2, 0, checkpoint{heads: []listedHead{{offset: 2}}, end: 9}.metadata(topic, 0))
		first := c.start(pubsub.Group{}, nil)
		time.Sleep(time.Minute)
		require.ErrorIs(t, first.stop(), context.Canceled)
		require.Equal(t, []int{2}, first.numbers())

		c.produce(numbered(5, 6, 100)...)
		second := c.start(pubsub.Group{}, nil)
		settle()
		require.Equal(t, numbers(5, 6), second.sortedNumbers())
	})
}

// A new leader tells where its log starts, but not yet where it ends.
func TestAReplayOutlastsALeaderThatDoesNotTellItsEnd(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.fetchDelay.Store(int64(50 * time.Millisecond))
		c.produce(numbered(0, 10, 10)...)
		c.leaveUnsettled(isZero)
		outage := c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Fetch}, Topic: topic, Err: kerr.LeaderNotAvailable, Count: -1})
		var recovered atomic.Bool
		c.ControlKey(int16(kmsg.ListOffsets), func(request kmsg.Request) (kmsg.Response, error, bool) {
			c.KeepControl()
			asked := request.(*kmsg.ListOffsetsRequest).Topics[0]
			if recovered.Load() || asked.Topic != topic || asked.Partitions[0].Timestamp != atLogEnd {
				return nil, nil, false
			}
			refusal := kmsg.ListOffsetsResponseTopicPartition{ErrorCode: kerr.OffsetNotAvailable.Code}
			response := request.ResponseKind().(*kmsg.ListOffsetsResponse)
			response.Topics = []kmsg.ListOffsetsResponseTopic{{Topic: topic, Partitions: []kmsg.ListOffsetsResponseTopicPartition{refusal}}}
			return response, nil, true
		})
		p := c.start(pubsub.Group{}, nil)
		time.Sleep(2 * stallAfter)
		recovered.Store(true)
		outage.Remove()
		time.Sleep(stallAfter)
		require.Equal(t, []int{0}, p.numbers())
	})
}

func TestGroupOfThePackageCommentOutlastsTenMinutes(t *testing.T) {
	comment, err := os.ReadFile("doc.go")
	require.NoError(t, err)
	require.Contains(t, string(comment), "MaxDeliveries of 30")
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.produce(numbered(0, 2, 2)...)
		recovery := time.Now().Add(10 * time.Minute)
		var handled atomic.Int64
		c.start(pubsub.Group{MaxDeliveries: 30}, func(context.Context, pubsub.Message) error {
			if time.Now().Before(recovery) {
				return errors.New("the bank is down")
			}
			handled.Add(1)
			return nil
		})
		time.Sleep(11*time.Minute + 10*time.Second)
		require.EqualValues(t, 2, handled.Load())
	})
}
