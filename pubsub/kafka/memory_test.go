package kafka

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/parley-go/parley/internal/wait"
	"github.com/parley-go/parley/pubsub"
)

var backlog = flag.Int("backlog", 80_000, "how many `records` of 1 KiB TestMemoryIsBoundedForEachPartition produces")

const maxResponseBytes = 8 << 20 // with the default budget

func liveHeap() int64 {
	runtime.GC()
	runtime.GC() // empties the pools
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// The backlog waits behind postponed keys. Then it is handled, except for a few records, which
// must not keep their neighbors in memory.
func TestMemoryIsBoundedForEachPartition(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		producer := c.client(kgo.ProducerBatchCompression(kgo.NoCompression()))
		for first := 0; first < *backlog; first += 1000 {
			records := numbered(first, 1000, 400)
			for _, r := range records {
				r.Value = fmt.Appendf(nil, "%-1024s", r.Value)
			}
			if first%(*backlog/20) < 1000 {
				records[0].Key = nil
			}
			require.NoError(t, producer.ProduceSync(t.Context(), records...).FirstErr())
		}
		producer.Close()
		before, reopens := liveHeap(), time.Now().Add(time.Minute)
		p := c.start(pubsub.Group{Concurrent: 64}, func(_ context.Context, m pubsub.Message) error {
			if m.Key == "" {
				return pubsub.Postpone(nil, 24*time.Hour)
			}
			if d := time.Until(reopens); d > 0 {
				return pubsub.Postpone(nil, d)
			}
			return nil
		})
		settle()
		require.ErrorContains(t, p.Err(), "limit of 32 MiB")
		stopped := liveHeap() - before
		require.Less(t, stopped, int64(48<<20))

		for time.Sleep(time.Minute); p.Status().Waiting > 0; {
			time.Sleep(time.Second)
		}
		require.Len(t, p.numbers(), *backlog-p.Status().Retrying)
		drained := liveHeap() - before - int64(10**backlog) // the test has a list of all numbers
		require.Less(t, drained, int64(8<<20))
		t.Logf("%d records: %d MiB while the partition is stopped, %d MiB afterwards", *backlog, stopped>>20, drained>>20)
	})
}

// Four partitions wait behind a postponed key, and use up the budget. The fifth has one too.
func TestStoppedPartitionsLeaveMemoryForTheOthers(t *testing.T) {
	inCluster(t, 5, func(t *testing.T, c *cluster) {
		for id := range int32(4) {
			c.produceTo(id, padded(numbered(0, 400, 1), 100<<10)...)
		}
		p := c.start(pubsub.Group{Concurrent: 8}, postponing(isZero))
		time.Sleep(stallAfter + 2*logEndInterval)
		require.ErrorContains(t, p.Err(), "(4 partitions have stopped)")
		require.Less(t, p.unsettledBytes(), defaultBudget+maxUnsettledBytes+maxResponseBytes)
		require.True(t, p.Status().WindowFull)
		c.produceTo(4, padded(numbered(0, 300, 300), 100<<10)...)
		settle()
		require.Equal(t, numbers(1, 299), p.sortedNumbers())
	})
}

// stopPartitions lets the partitions from 2 on stop behind a postponed key, one after the other.
// The first three get 40 MiB each, and the others 6 MiB.
func (c *cluster) stopPartitions(n int32) {
	for i := range n {
		records := 60
		if i < 3 {
			records = 400
		}
		c.produceTo(2+i, padded(numbered(0, records, 1), 100<<10)...)
		settle()
	}
}

// hotKeys are the ways in which the records of one key pile up.
func hotKeys() map[string]func(context.Context) error {
	return map[string]func(context.Context) error{
		"postponed": func(context.Context) error { return pubsub.Postpone(nil, 24*time.Hour) },
		"slow":      func(ctx context.Context) error { return wait.Sleep(ctx, 2*time.Second) },
	}
}

// Partition 0 is healthy, and its handlers need 2.5 s. Partition 1 is quiet, so Kafka holds each
// fetch that lacks partition 0.
func TestStoppedPartitionsDoNotSlowTheOthers(t *testing.T) {
	const stopped, records = 6, 2000
	for name, handleHotKey := range hotKeys() {
		t.Run(name, func(t *testing.T) {
			inCluster(t, 2+stopped, func(t *testing.T, c *cluster) {
				var handled atomic.Int64
				c.start(pubsub.Group{Concurrent: 16 + stopped}, func(ctx context.Context, m pubsub.Message) error {
					if id, _ := Split(m.Offset); id != 0 {
						return handleHotKey(ctx)
					}
					defer handled.Add(1)
					return wait.Sleep(ctx, 20*time.Millisecond)
				})
				c.stopPartitions(stopped)
				producer := c.client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
				require.NoError(t, producer.ProduceSync(t.Context(), padded(numbered(0, records, records), 10<<10)...).FirstErr())
				time.Sleep(5 * time.Second)
				require.EqualValues(t, records, handled.Load())
			}, kfake.Ports(19092))
		})
	}
}

// Each partition gets a part of the reserve before it stops, and keeps that.
func TestPartitionsThatStopOneAfterTheOtherFitTheReserve(t *testing.T) {
	const stopped = 30
	onTop := map[string]int{"slow": 64 << 20, "postponed": 96 << 20}
	for name, handleHotKey := range hotKeys() {
		t.Run(name, func(t *testing.T) {
			inCluster(t, 2+stopped, func(t *testing.T, c *cluster) {
				p := c.start(pubsub.Group{}, func(ctx context.Context, _ pubsub.Message) error { return handleHotKey(ctx) })
				c.stopPartitions(stopped)
				require.Less(t, p.unsettledBytes(), defaultBudget+onTop[name]+stopped<<20)
			}, kfake.Ports(19092))
		})
	}
}

// The records of each key arrive steadily, so the partitions stop at their shares, below 32 MiB.
func TestPartitionsThatStopBehindHangingHandlersAreAProblem(t *testing.T) {
	const partitions = 3
	inCluster(t, partitions, func(t *testing.T, c *cluster) {
		end := make(chan struct{})
		defer close(end)
		p := c.start(pubsub.Group{Concurrent: 64}, func(context.Context, pubsub.Message) error {
			<-end
			return nil
		})
		for i := range 40 {
			for id := range int32(partitions) {
				c.produceTo(id, padded(numbered(10*i, 10, 1), 100<<10)...)
			}
			time.Sleep(100 * time.Millisecond)
		}
		time.Sleep(stallAfter + logEndInterval)
		require.ErrorContains(t, p.Err(), "(3 partitions have stopped)")
	}, kfake.Ports(19092))
}

// The records take more than the budget, and their handlers are only slow.
func TestSlowHandlersOfLargeRecordsAreNoProblem(t *testing.T) {
	const partitions, records = 8, 16
	inCluster(t, partitions, func(t *testing.T, c *cluster) {
		for id := range int32(partitions) {
			c.produceTo(id, padded(numbered(0, records, records), 900<<10)...)
		}
		p := c.start(pubsub.Group{Concurrent: 256}, working(20*time.Second, always))
		for len(p.numbers()) < partitions*records {
			time.Sleep(time.Second)
			require.NoError(t, p.Err())
			require.False(t, p.Status().WindowFull)
		}
	})
}

// The partitions pause at their shares, and each settles a record in 8 s, or in 16 s with a retry.
func TestSlowKeysOfManyPartitionsAreNoProblem(t *testing.T) {
	const partitions = 24
	inCluster(t, partitions, func(t *testing.T, c *cluster) {
		for id := range int32(partitions) {
			for first := 0; first < 60; first += 5 {
				c.produceTo(id, padded(numbered(first, 5, 1), 100<<10)...)
			}
		}
		var calls atomic.Int64
		p := c.start(pubsub.Group{Concurrent: 64}, func(ctx context.Context, _ pubsub.Message) error {
			err := wait.Sleep(ctx, 8*time.Second)
			if calls.Add(1)%29 == 0 {
				return errors.New("a rare failure")
			}
			return err
		})
		for range 60 {
			time.Sleep(time.Second)
			require.NoError(t, p.Err())
		}
	})
}

// A resumed partition waits for the running fetch.
func TestTheWaitOfAFetchIsLimited(t *testing.T) {
	for given, want := range map[time.Duration]int32{5 * time.Second: 500, 100 * time.Millisecond: 100} {
		inCluster(t, 1, func(t *testing.T, c *cluster) {
			var millis atomic.Int32
			c.ControlKey(int16(kmsg.Fetch), func(request kmsg.Request) (kmsg.Response, error, bool) {
				c.KeepControl()
				millis.Store(request.(*kmsg.FetchRequest).MaxWaitMillis)
				return nil, nil, false
			})
			c.start(pubsub.Group{}, nil, kgo.FetchMaxWait(given))
			settle()
			require.Equal(t, want, millis.Load())
		})
	}
}

// In a fetch session, kfake serves the partitions that have just had records first, unlike Kafka.
func TestAQuietPartitionHasItsTurnBesideABacklog(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		const records = 500
		for id := range int32(2) {
			c.produceTo(id, padded(numbered(1, records, records), 100<<10)...)
		}
		c.fetchDelay.Store(int64(100 * time.Millisecond))
		p := c.start(pubsub.Group{Concurrent: 64}, nil, kgo.DisableFetchSessions(), kgo.ConsumePreferringLagFn(kgo.PreferLagAt(10)))
		for len(p.numbers()) == 0 {
			time.Sleep(10 * time.Millisecond)
		}
		c.produceTo(2, padded(numbered(0, 1, 1), 900<<10)...)
		settle()
		require.Len(t, p.numbers(), 2*records+1)
		require.Less(t, slices.Index(p.numbers(), 0), records/2)
	}, kfake.Ports(19092))
}

func padded(records []*kgo.Record, size int) []*kgo.Record {
	for _, r := range records {
		r.Value = append(r.Value, bytes.Repeat([]byte{' '}, size-len(r.Value))...)
	}
	return records
}

// The records are compressed well, so kfake needs little memory, and a fetch of 1 MiB would need much.
func TestABacklogOfManyPartitionsFitsTheBudget(t *testing.T) {
	const partitions = 100
	inCluster(t, partitions, func(t *testing.T, c *cluster) {
		for id := range int32(partitions) {
			c.produceTo(id, padded(numbered(0, 100, 20), 32<<10)...)
		}
		before := liveHeap()
		var served [partitions]atomic.Bool
		c.start(pubsub.Group{Concurrent: 64}, func(ctx context.Context, m pubsub.Message) error {
			id, _ := Split(m.Offset)
			served[id].Store(true)
			return wait.Sleep(ctx, time.Second)
		})
		var peak int64
		for range 10 {
			time.Sleep(time.Second)
			peak = max(peak, liveHeap()-before)
		}
		t.Logf("%d MiB", peak>>20)
		require.Less(t, peak, int64(256<<20))
		for id := range served {
			require.True(t, served[id].Load(), "partition %d starves", id)
		}
	})
}

func (p *process) unsettledBytes() (bytes int) {
	w, _ := p.parts()
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, partition := range w.order {
		bytes += partition.size()
	}
	return bytes
}

// Kafka exceeds the limit of a partition only for the first batch of a response, and a fetch session
// keeps that limit until the partition has had records.
func TestLargeBatchesOfAllPartitionsArriveTogether(t *testing.T) {
	for _, partitions := range []int32{4, 16} {
		inCluster(t, partitions, func(t *testing.T, c *cluster) {
			const records, roundTrip = 32, 50 * time.Millisecond
			producer := c.client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
			value := make([]byte, 600<<10)
			for i := range int32(records) {
				require.NoError(t, producer.ProduceSync(t.Context(), &kgo.Record{Partition: i % partitions, Value: value}).FirstErr())
			}
			c.fetchDelay.Store(int64(roundTrip))
			var first, last atomic.Int64
			p := c.start(pubsub.Group{Concurrent: 64}, func(context.Context, pubsub.Message) error {
				first.CompareAndSwap(0, time.Now().UnixNano())
				last.Store(time.Now().UnixNano())
				return nil
			})
			settle()
			require.Len(t, p.numbers(), records)
			roundTrips := int(time.Duration(last.Load()-first.Load()) / roundTrip)
			perResponse := min(int(partitions), maxResponseBytes/len(value))
			require.LessOrEqual(t, roundTrips, 3+records/perResponse) // the first responses are small
		}, kfake.Ports(19092))
	}
}

func TestAResponseHasSeveralBatchesThatExceedTheShareOfAPartition(t *testing.T) {
	const partitions, records = 100, 200
	inCluster(t, partitions, func(t *testing.T, c *cluster) {
		producer := c.client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
		value := make([]byte, 900<<10)
		for i := range int32(records) {
			require.NoError(t, producer.ProduceSync(t.Context(), &kgo.Record{Partition: i % partitions, Value: value}).FirstErr())
		}
		c.fetchDelay.Store(int64(10 * time.Millisecond))
		var handled, fetches, latest atomic.Int64
		c.start(pubsub.Group{Concurrent: 64}, func(context.Context, pubsub.Message) error {
			handled.Add(1)
			if now := time.Now().UnixNano(); latest.Swap(now) != now {
				fetches.Add(1) // the records of a response are handled at the same time
			}
			return nil
		})
		settle()
		require.EqualValues(t, records, handled.Load())
		require.Less(t, fetches.Load(), int64(records/5))
	}, kfake.Ports(19092))
}

// The handlers need 1 s for the backlog of partition 0.
func TestAQuietPartitionDoesNotSlowABusyOne(t *testing.T) {
	const records = 300
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		c.produceTo(0, padded(numbered(0, records, records), 100<<10)...)
		p := c.startWithDefaults(pubsub.Group{Concurrent: 12}, working(40*time.Millisecond, always))
		for len(p.numbers()) == 0 {
			time.Sleep(10 * time.Millisecond)
		}
		time.Sleep(1100 * time.Millisecond)
		require.Len(t, p.numbers(), records)

		before := c.fetches.Load()
		time.Sleep(time.Second)
		require.LessOrEqual(t, c.fetches.Load()-before, int64(20), "while it is idle")
	}, kfake.Ports(19092))
}

// produceOneKey stores records of 100 KiB, each in its own batch. They have the key "0".
func (c *cluster) produceOneKey(partition int32, first, n int) {
	producer := c.client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchMaxBytes(110<<10))
	defer producer.Close()
	records := padded(numbered(first, n, 1), 100<<10)
	for _, r := range records {
		r.Partition = partition
	}
	require.NoError(c.t, producer.ProduceSync(c.t.Context(), records...).FirstErr())
}

// The postponed key has almost a third of the budget, which the backlogs have used up before.
func TestBacklogsDoNotStopThePartitionOfAPostponedKey(t *testing.T) {
	const partitions, other = 8, 999
	inCluster(t, partitions, func(t *testing.T, c *cluster) {
		for id := int32(1); id < partitions; id++ {
			c.produceOneKey(id, 100, 30)
		}
		p := c.start(pubsub.Group{Concurrent: 16}, func(ctx context.Context, m pubsub.Message) error {
			if id, _ := Split(m.Offset); id != 0 {
				return wait.Sleep(ctx, 10*time.Second)
			}
			return postponing(isZero)(ctx, m)
		}, MemoryBudget(12<<20))
		settle()
		c.produceOneKey(0, 0, 40)
		c.produceTo(0, numbered(other, 1, 2)...)
		settle()
		require.Contains(t, p.numbers(), other)
		require.NoError(t, p.Err())
	})
}

// The key of each partition fails for a while, and is slow afterwards.
func TestKeysThatFailInTurnShareOneExemption(t *testing.T) {
	const partitions, budget = 10, 6 << 20
	inCluster(t, partitions, func(t *testing.T, c *cluster) {
		p := c.start(pubsub.Group{Concurrent: 16}, func(ctx context.Context, m pubsub.Message) error {
			if numberOf(m) > 0 {
				return wait.Sleep(ctx, time.Hour)
			}
			if d := 4*time.Second - time.Since(m.Time); d > 0 {
				return pubsub.Postpone(nil, d)
			}
			return nil
		}, MemoryBudget(budget), kgo.FetchMaxPartitionBytes(1))
		for id := range int32(partitions) {
			c.produceOneKey(id, 0, 30)
			time.Sleep(5 * time.Second)
		}
		require.Less(t, p.unsettledBytes(), budget+budget/3+partitions*2*minShare)
	}, kfake.Ports(19092))
}

func TestTheBudgetDecidesWhenPartitionsStop(t *testing.T) {
	const partitions = 3
	for budget, handled := range map[int64]int{1 << 20: 0, 0: partitions, math.MaxInt64: partitions} {
		inCluster(t, partitions, func(t *testing.T, c *cluster) {
			for id := range int32(partitions) {
				c.produceOneKey(id, 0, 30)
				c.produceTo(id, numbered(1, 1, 2)...)
			}
			p := c.start(pubsub.Group{}, postponing(isZero), MemoryBudget(budget))
			time.Sleep(stallAfter + logEndInterval)
			require.Len(t, p.numbers(), handled)
			if handled == 0 {
				require.ErrorContains(t, p.Err(), "its share of the 1 MiB")
			}
		}, kfake.Ports(19092))
	}
}

func TestATinyBudgetIsInvalid(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		for _, budget := range []int64{-1, 512, 1<<20 - 1} {
			require.ErrorIs(t, c.start(pubsub.Group{}, nil, MemoryBudget(budget)).result(t), pubsub.ErrInvalid)
		}
	})
}
