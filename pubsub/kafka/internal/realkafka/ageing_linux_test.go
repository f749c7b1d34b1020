//go:build !at_8e4f8b9

package realkafka

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/parley-go/parley/internal/testkit/agetest"
	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/kafka"
)

// An agedTopic counts its handled records, because a consumer of the other tests keeps a list of them.
type agedTopic struct {
	*topic
	produced int
	handled  atomic.Int64
}

// consume postpones record 0 beyond the end of the test.
func (o *agedTopic) consume() (monitor *kafka.Monitor, stop func()) {
	monitor = new(kafka.Monitor)
	ctx, cancel := context.WithCancel(context.Background())
	group := pubsub.Group{Name: o.group, Concurrent: 8, Grace: patience, Logger: slog.New(slog.DiscardHandler)}
	var running sync.WaitGroup
	running.Go(func() {
		_ = kafka.Consume(ctx, o.name, group, func(ctx context.Context, m pubsub.Message) error {
			if numberOf(m) == 0 {
				return postponing(0)(ctx, m)
			}
			o.handled.Add(1)
			return nil
		}, kgo.SeedBrokers(servers.brokers()...), kgo.HeartbeatInterval(250*time.Millisecond), monitor.Option())
	})
	return monitor, func() {
		cancel()
		running.Wait()
	}
}

// pass produces records with new keys, and waits until each is handled once.
func (o *agedTopic) pass(n int) error {
	o.produce(o.produced, n, o.produced+n)
	o.produced += n
	if !eventually(patience, func() bool { return o.handled.Load() == int64(o.produced-1) }) {
		return errors.New("the group has not handled each record once")
	}
	return nil
}

// In both rows, keys come and go while one record stays.
func TestAgeing(t *testing.T) {
	agetest.SkipInSample(t)
	for _, row := range []struct {
		name    string
		age     int
		deploys bool // a second consumer joins and leaves in each event
	}{
		{"one consumer", agetest.Scale(8), false},
		{"deploys", max(4, agetest.Scale(1)), true},
	} {
		t.Run(row.name, func(t *testing.T) {
			o := &agedTopic{topic: createTopic(t, 4)}
			defer o.remove(o.name)
			monitor, stop := o.consume()
			defer stop()
			agetest.Run(t, row.age, agetest.System{
				Timeout: patience,
				Settle: func() {
					await(t, "the consumer is healthy and idle", func() bool { return monitor.Err() == nil && monitor.Status().Unsettled() == 1 })
				},
				Encoded: func() (bytes int64) {
					for _, p := range o.commits() {
						require.NotNil(t, p.Metadata)
						bytes += int64(len(*p.Metadata))
					}
					return bytes
				},
				Event: func(int) error {
					if row.deploys {
						_, stop := o.consume()
						defer o.awaitBalanced(1)
						defer stop()
						o.awaitBalanced(2)
					}
					return o.pass(500)
				},
			})
		})
	}
}
