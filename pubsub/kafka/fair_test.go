package kafka

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub"
)

// Partition 0 has 100 s of work for 50 keys. While all handlers fail, its records move behind their keys.
func TestBusyKeysOfOnePartitionDoNotStopAnother(t *testing.T) {
	const backlog = 2000
	for _, fair := range []bool{false, true} {
		t.Run(fmt.Sprint("Fair=", fair), func(t *testing.T) {
			inCluster(t, 2, func(t *testing.T, c *cluster) {
				c.produceTo(0, numbered(0, backlog, 50)...)
				p := c.start(pubsub.Group{Concurrent: 8, Fair: fair}, func(ctx context.Context, m pubsub.Message) error {
					if numberOf(m) < 50 && m.Delivery == 1 {
						return errors.New("the bank is closed")
					}
					return working(400*time.Millisecond, always)(ctx, m)
				})
				settle()
				c.produceTo(1, numbered(backlog, 1, 1)...)
				time.Sleep(2 * time.Second)
				require.Contains(t, p.numbers(), backlog)
				require.Greater(t, len(p.numbers()), 150)
			})
		})
	}
}

// The records of one key wait behind it. Then the other partitions get backlogs, so that a round of
// turns takes longer than a handler and its commit.
func TestBusyKeyDoesNotStopItsPartitionBesideOtherBacklogs(t *testing.T) {
	const partitions, backlog, quiet = 6, 100, 1000
	inCluster(t, partitions, func(t *testing.T, c *cluster) {
		c.produceTo(0, numbered(0, backlog, 1)...)
		p := c.start(pubsub.Group{Concurrent: 2}, working(400*time.Millisecond, always))
		settle()
		for partition := 1; partition < partitions; partition++ {
			c.produceTo(int32(partition), numbered(partition*backlog, backlog, quiet)...)
		}
		settle()
		c.produceTo(0, numbered(quiet, 1, quiet+1)...)
		time.Sleep(3 * time.Second)
		require.Contains(t, p.numbers(), quiet)
	})
}

// The healthy keys need a commit after each record, although repeats keep the handler busy.
func TestFairGivesBusyKeysHalfOfTheTime(t *testing.T) {
	const down, work = 30, 10 * time.Millisecond
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		records := numbered(0, 3000, 5)
		for _, r := range records[:down] {
			r.Key = nil
		}
		c.produce(records...)
		p := c.start(pubsub.Group{Fair: true}, func(_ context.Context, m pubsub.Message) error {
			if numberOf(m) < down {
				time.Sleep(300 * time.Millisecond)
				return pubsub.Postpone(nil, time.Second)
			}
			time.Sleep(work)
			return nil
		})
		time.Sleep(20 * time.Second)
		before := len(p.numbers())
		time.Sleep(10 * time.Second)
		require.InEpsilon(t, int(5*time.Second/work), len(p.numbers())-before, 0.1)
	})
}

func TestFullPartitionThatWaitsForItsTurnHasNotStopped(t *testing.T) {
	now := time.Now()
	full := &partition{fetched: []*record{{}}, ready: []*record{{}}, bytes: maxUnsettledBytes, movedAt: now.Add(-stuckAfter)}
	w := &window{order: []*partition{full, {movedAt: now}}}
	require.False(t, w.isStopped(full, now))
	require.True(t, w.isStopped(full, now.Add(stuckAfter)), "no partition has had a turn")
	full.ready = nil
	require.True(t, w.isStopped(full, now), "it has no record that may run")
}
