package kafka

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/retry"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/mem"
)

func TestAMessageHasTheFieldsOfItsRecordInEachDelivery(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		record := &kgo.Record{Partition: 2, Key: []byte("ada"), Value: []byte("7"), Headers: []kgo.RecordHeader{{Key: "h", Value: []byte("v")}}}
		require.NoError(t, c.client(kgo.RecordPartitioner(kgo.ManualPartitioner())).ProduceSync(t.Context(), record).FirstErr())
		deliveries := 0
		p := c.start(pubsub.Group{}, func(_ context.Context, m pubsub.Message) error {
			deliveries++
			assert.True(t, m.Time.Equal(record.Timestamp))
			assert.Equal(t, pubsub.Message{
				Topic: topic, Offset: 2<<48 | 1, Time: m.Time, Key: "ada", Value: []byte("7"), Headers: map[string]string{"h": "v"}, Delivery: deliveries,
			}, m)
			m.Value[0], m.Headers["h"] = '8', "changed"
			if deliveries == 1 {
				panic("once")
			}
			return nil
		})
		settle()
		require.Equal(t, []int{7}, p.numbers())
		require.Contains(t, p.logged(), `msg="pubsub: delivery failed, retrying" topic=orders group=billing partition=2 offset=0 delivery=1`)
		require.ErrorIs(t, p.stop(), context.Canceled)
		require.EqualValues(t, 1, c.committed(2).Offset)
	})
}

func TestOnePartitionKeepsAllHandlersBusy(t *testing.T) {
	for _, keys := range []string{"with keys", "without keys"} {
		t.Run(keys, func(t *testing.T) {
			inCluster(t, 1, func(t *testing.T, c *cluster) {
				records := numbered(0, 100, 100)
				if keys == "without keys" {
					for _, r := range records {
						r.Key = nil
					}
				}
				c.produce(records...)
				p := c.start(pubsub.Group{Concurrent: 64}, func(ctx context.Context, _ pubsub.Message) error {
					<-ctx.Done()
					return ctx.Err()
				})
				time.Sleep(time.Minute) // several leases
				require.Equal(t, 64, p.Status().Leased)
				require.Equal(t, 36, p.Status().Waiting)
				require.Empty(t, p.logged())
			})
		})
	}
}

func TestWindowLimitsTheRecordsThatAreRetrying(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		c.produce(numbered(0, 20, 20)...)
		p := c.start(pubsub.Group{Window: 5, Backoff: retry.Constant(time.Hour)}, func(context.Context, pubsub.Message) error {
			return errors.New("down")
		})
		settle()
		s := p.Status()
		require.Equal(t, []any{5, 15, true}, []any{s.Retrying, s.Waiting, s.WindowFull})
	})
}

func TestHandlersDoNotWaitForCommitsOfOtherKeys(t *testing.T) {
	inCluster(t, 8, func(t *testing.T, c *cluster) {
		const n, concurrent, work = 10_000, 64, time.Millisecond
		c.produce(numbered(0, n, 1000)...)
		var first, last atomic.Int64
		p := c.start(pubsub.Group{Concurrent: concurrent}, func(context.Context, pubsub.Message) error {
			first.CompareAndSwap(0, time.Now().UnixNano())
			time.Sleep(work)
			last.Store(time.Now().UnixNano())
			return nil
		})
		time.Sleep(2 * time.Second)
		require.Equal(t, numbers(0, n), p.sortedNumbers())
		require.Less(t, time.Duration(last.Load()-first.Load()), n*work/concurrent*3/2, "virtual time")
		require.Less(t, c.commits.Load(), int64(n/100))
	})
}

func TestARestartDeliversExactlyTheUnsettledRecords(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		c.produce(numbered(0, 300, 10)...)
		first := c.start(pubsub.Group{Concurrent: 4}, postponing(func(n int) bool { return n == 103 }))
		settle()
		s := first.Status()
		require.Equal(t, []any{19, 1, 1, "3", 19, "the bank is closed"}, []any{s.Waiting, s.Retrying, s.BlockedKeys, s.HotKey, s.HotKeyWaiting, s.LastError})
		require.Len(t, first.numbers(), 280)
		require.ErrorIs(t, first.stop(), context.Canceled)

		second := c.start(pubsub.Group{Concurrent: 4}, nil)
		settle()
		var rest []int
		for n := 103; n < 300; n += 10 {
			rest = append(rest, n)
		}
		require.Equal(t, rest, second.numbers())
		require.Equal(t, pubsub.Status{Consumers: 1}, second.Status())
	})
}

func TestDeliveriesCountAcrossOwnersUntilADeadLetter(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		records := numbered(0, 2, 1)
		records[0].Headers = []kgo.RecordHeader{{Key: "h", Value: []byte("v")}, {Key: "parley.reason", Value: []byte("an earlier death")}}
		c.produce(records...)
		var deliveries []int
		var p *process
		for range 3 {
			p = c.start(pubsub.Group{MaxDeliveries: 3, Backoff: retry.Constant(time.Hour)}, func(_ context.Context, m pubsub.Message) error {
				if numberOf(m) == 1 {
					return nil
				}
				deliveries = append(deliveries, m.Delivery)
				return errors.New("poison")
			})
			settle()
			require.Equal(t, len(deliveries)/3, p.Status().DeadLetters)
			require.ErrorIs(t, p.stop(), context.Canceled)
		}
		require.Equal(t, []int{1, 2, 3}, deliveries)
		require.Equal(t, []int{1}, p.numbers())
		letters := c.readAll(deadTopic)
		require.Len(t, letters, 1)
		require.Equal(t, "0 0", fmt.Sprintf("%s %s", letters[0].Key, letters[0].Value))
		require.Equal(t, "[{h v} {parley.reason poison} {parley.partition 0} {parley.offset 0} {parley.deliveries 3}]", fmt.Sprintf("%s", letters[0].Headers))
	})
}

func TestARecordIsSettledOnlyAfterItsDeadLetterIsStored(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.produce(numbered(0, 4, 2)...)
		fault := c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.NotEnoughReplicas, Count: -1})
		p := c.start(pubsub.Group{}, func(_ context.Context, m pubsub.Message) error {
			if numberOf(m) == 0 {
				return retry.Permanent(errors.New("poison"))
			}
			return nil
		})
		settle()
		require.Equal(t, []int{1, 3}, p.numbers())
		require.Zero(t, c.committed(0).Offset)
		require.ErrorContains(t, p.Err(), "topic orders.billing.dead does not acknowledge")

		fault.Remove()
		settle()
		require.Equal(t, []int{1, 3, 2}, p.numbers())
		require.NoError(t, p.Err())
	})
}

func TestAHandlerThatIgnoresMaxRunLosesItsRecord(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.produce(numbered(0, 2, 1)...)
		p := c.start(pubsub.Group{Concurrent: 4, MaxRun: time.Second, Lease: time.Second, MaxDeliveries: 2}, func(_ context.Context, m pubsub.Message) error {
			if numberOf(m) == 0 {
				time.Sleep(4 * time.Second)
				return errors.New("late")
			}
			return nil
		})
		settle()
		require.Equal(t, []int{1}, p.numbers())
		require.Len(t, c.readAll(deadTopic), 1)
	})
}

func TestAHandlerThatForwardsToALogOutlastsItsOutageWithAShortMaxRun(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		node, err := mem.NewNetwork().Join("a")
		require.NoError(t, err)
		defer node.Close()
		target, err := pubsub.Connect(node, "absent")
		require.NoError(t, err)
		defer target.Close()

		var attempts atomic.Int32
		c.produce(numbered(0, 1, 1)...)
		p := c.start(pubsub.Group{MaxRun: time.Second, MaxDeliveries: 1}, func(ctx context.Context, _ pubsub.Message) error {
			if attempts.Add(1) > 2 {
				return nil
			}
			_, err := target.Append(ctx, "out", "", nil, pubsub.ID("1"))
			assert.ErrorIs(t, err, transport.ErrUnreachable)
			assert.NoError(t, ctx.Err())
			return pubsub.Postpone(err, time.Second)
		})
		settle()
		require.Equal(t, []int{0}, p.numbers())
		require.Empty(t, c.readAll(deadTopic))
	})
}

func TestTheFirstCommitStoresSince(t *testing.T) {
	inCluster(t, 4, func(t *testing.T, c *cluster) {
		c.produce(numbered(0, 20, 20)...)
		settle()
		since := time.Now()
		c.produce(numbered(20, 1, 20)...)
		first := c.start(pubsub.Group{Start: pubsub.Since(since)}, nil)
		settle()
		require.ErrorIs(t, first.stop(), context.Canceled)
		require.Equal(t, []int{20}, first.numbers())

		c.produce(numbered(21, 20, 20)...) // also to partitions from which the group has had no record
		settle()
		second := c.start(pubsub.Group{Start: pubsub.Since(time.Now())}, nil)
		settle()
		require.Equal(t, numbers(21, 20), second.sortedNumbers())
	})
}

func TestAStopGivesHandlersTheirGrace(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.produce(numbered(0, 3, 3)...)
		stopping := make(chan struct{})
		p := c.start(pubsub.Group{Concurrent: 2, Grace: time.Minute}, func(ctx context.Context, m pubsub.Message) error {
			<-stopping
			if numberOf(m) == 0 {
				time.Sleep(50 * time.Second)
			} else {
				<-ctx.Done()
			}
			return ctx.Err()
		})
		settle()
		close(stopping)
		began := time.Now()
		require.ErrorIs(t, p.stop(), context.Canceled)
		require.InDelta(t, 60, time.Since(began).Seconds(), 1)
		require.Equal(t, []int{0}, p.numbers())
		require.Empty(t, c.GroupInfo(groupName).Members)
		require.ErrorIs(t, p.Err(), errNotRunning)

		next := c.start(pubsub.Group{}, func(_ context.Context, m pubsub.Message) error {
			assert.Equal(t, 1, m.Delivery)
			return nil
		})
		settle()
		require.Equal(t, []int{1, 2}, next.numbers())
	})
}

func TestAStopWithoutBrokersEndsSoonAndSaysWhatIsNotCommitted(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.produce(numbered(0, 1, 1)...)
		finish := make(chan struct{})
		p := c.start(pubsub.Group{}, func(context.Context, pubsub.Message) error {
			<-finish
			return nil
		})
		settle()
		p.cut.Store(true)
		close(finish)
		synctest.Wait()
		began := time.Now()
		err := p.stop()
		require.ErrorIs(t, err, context.Canceled)
		require.ErrorIs(t, err, errNotCommitted)
		require.Less(t, time.Since(began), 10*time.Second)
	})
}

func TestARevocationGivesHandlersTheirGrace(t *testing.T) {
	for grace, repeats := range map[time.Duration]int{0: 1, 2 * time.Minute: 0} {
		inCluster(t, 2, func(t *testing.T, c *cluster) {
			records := numbered(0, 2, 2)
			records[1].Partition = 1
			require.NoError(t, c.client(kgo.RecordPartitioner(kgo.ManualPartitioner())).ProduceSync(t.Context(), records...).FirstErr())
			var mu sync.Mutex
			var causes []error
			group := pubsub.Group{Concurrent: 2, Grace: grace, MaxDeliveries: 1}
			first := c.start(group, func(ctx context.Context, _ pubsub.Message) error {
				select {
				case <-time.After(100 * time.Second): // longer than Kafka's default for a rebalance
				case <-ctx.Done():
					mu.Lock()
					defer mu.Unlock()
					causes = append(causes, context.Cause(ctx))
				}
				return ctx.Err()
			})
			settle()
			second := c.start(group, nil)
			time.Sleep(2 * time.Minute)
			synctest.Wait()
			require.Len(t, first.numbers(), 2-repeats)
			require.Len(t, second.numbers(), repeats)
			require.Len(t, causes, repeats)
			for _, cause := range causes {
				require.ErrorIs(t, cause, pubsub.ErrLeaseLost)
			}
			require.Empty(t, c.readAll(deadTopic), "a canceled delivery does not count")
		})
	}
}

func TestHandlersEndBeforeAnotherMemberTakesOver(t *testing.T) {
	for _, lease := range []time.Duration{100 * time.Millisecond, 3 * time.Second, time.Minute} {
		inCluster(t, 1, func(t *testing.T, c *cluster) {
			c.produce(numbered(0, 1, 1)...)
			var running atomic.Bool
			first := c.start(pubsub.Group{Lease: lease}, func(ctx context.Context, _ pubsub.Message) error {
				running.Store(true)
				defer running.Store(false)
				<-ctx.Done()
				return ctx.Err()
			})
			settle()
			require.True(t, running.Load())
			first.cut.Store(true)
			second := c.start(pubsub.Group{Lease: lease}, func(context.Context, pubsub.Message) error {
				assert.False(t, running.Load())
				return nil
			})
			time.Sleep(2*lease + 20*time.Second)
			require.Equal(t, []int{0}, second.numbers())
			require.Regexp(t, "^cannot connect to broker .*the network is down", first.Err().Error())

			first.cut.Store(false)
			time.Sleep(time.Minute)
			require.NoError(t, first.Err())
		})
	}
}

func TestKeysGoOnWhileTheGroupWaitsForACrashedMember(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		healthy, crashed := c.start(pubsub.Group{}, nil), c.start(pubsub.Group{}, nil)
		settle()
		crashed.cut.Store(true)
		c.start(pubsub.Group{}, nil)
		time.Sleep(3 * time.Second)
		require.Equal(t, "PreparingRebalance", c.GroupInfo(groupName).State)
		c.produce(numbered(0, 200, 20)...)
		time.Sleep(3 * time.Second)
		require.Greater(t, len(healthy.numbers()), 20)
		require.Zero(t, healthy.Status().Unsettled())
	})
}

func TestTheStatusCountsTheDeadLettersThatTheirTopicHas(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.produce(numbered(0, 3, 3)...)
		first := c.start(pubsub.Group{}, giveUp)
		settle()
		require.ErrorIs(t, first.stop(), context.Canceled)

		second := c.start(pubsub.Group{}, giveUp)
		time.Sleep(time.Second)
		require.Equal(t, 3, second.Status().DeadLetters)
		require.NoError(t, c.DeleteRecords(deadTopic, 0, 3))
		time.Sleep(logEndInterval)
		require.Zero(t, second.Status().DeadLetters)
	})
}

// A round of all keys takes as long as two commits, and as three if the handlers wait for each.
func TestHandlersWorkWhileACommitIsOnItsWay(t *testing.T) {
	inCluster(t, 4, func(t *testing.T, c *cluster) {
		const keys, rounds, handlers = 200, 20, 10
		c.produce(numbered(0, keys*rounds, keys)...)
		var first, last atomic.Int64
		p := c.start(pubsub.Group{Concurrent: handlers}, func(context.Context, pubsub.Message) error {
			first.CompareAndSwap(0, time.Now().UnixNano())
			time.Sleep(2 * commitLinger * handlers / keys)
			last.Store(time.Now().UnixNano())
			return nil
		})
		settle()
		require.Len(t, p.numbers(), keys*rounds)
		require.Less(t, time.Duration(last.Load()-first.Load()), rounds*commitLinger*5/2)
	})
}
