package pubsub_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	js "github.com/nats-io/nats.go/jetstream"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/jetstream"
)

// A natsClient is package pubsub/jetstream or plain nats.go.
type natsClient interface {
	durableLog
	appendInOrder(records []pubsub.Record) error
}

// runOnNATS gives each client a server with default settings, in the same process and over TCP.
func runOnNATS(b *testing.B, backlog int, f func(*testing.B, natsClient) (messages int)) {
	for _, impl := range []struct {
		name string
		open func(*testing.B) natsClient
	}{{"parley", openAdapter}, {"nats.go", openPlainClient}} {
		client := impl.open(b)
		fill(b, client, backlog, 64)
		b.Run("impl="+impl.name, func(b *testing.B) { reportRate(b, f(b, client)) })
	}
}

// BenchmarkJetStream compares package pubsub/jetstream with plain nats.go, for messages of 1 KiB.
// Only Parley stores keys and keeps their order. Both wait until the server confirms each result.
func BenchmarkJetStream(b *testing.B) {
	b.Run("op=append/callers=64", func(b *testing.B) {
		runOnNATS(b, 1, func(b *testing.B, client natsClient) int {
			fill(b, client, b.N, 64)
			return b.N
		})
	})
	b.Run("op=append/batch=1000", func(b *testing.B) {
		records := make([]pubsub.Record, 1000)
		for i := range records {
			records[i] = pubsub.Record{Key: "ada", Value: make([]byte, messageSize)}
		}
		runOnNATS(b, 1, func(b *testing.B, client natsClient) int {
			for b.Loop() {
				check(b, client.appendInOrder(records))
			}
			return b.N * len(records)
		})
	})
	b.Run("op=consume/handlers=64", func(b *testing.B) {
		messages := 20_000
		if testing.Short() {
			messages = 100
		}
		runOnNATS(b, messages, func(b *testing.B, client natsClient) int {
			consumeRepeatedly(b, client, messages)
			return b.N * messages
		})
	})
}

type adapter struct {
	parleyLog
	batches pubsub.BatchAppender
}

func openAdapter(b *testing.B) natsClient {
	_, conn := connectNATS(b, &server.Options{JetStream: true, StoreDir: b.TempDir()})
	broker, err := jetstream.Connect(conn, jetstream.Config{Timeout: time.Minute})
	check(b, err)
	b.Cleanup(func() { check(b, broker.Close()) })
	return adapter{parleyLog{broker}, broker}
}

func (a adapter) appendInOrder(records []pubsub.Record) error {
	_, err := a.batches.AppendBatch(context.Background(), topic, records)
	return err
}

type plainClient struct{ *jetStreamLog }

func openPlainClient(b *testing.B) natsClient {
	return plainClient{openJetStream(b, true, false)}
}

func (c plainClient) appendInOrder(records []pubsub.Record) (err error) {
	futures := make([]js.PubAckFuture, len(records))
	for i, r := range records {
		if futures[i], err = c.PublishAsync(topic, r.Value); err != nil {
			return err
		}
	}
	for _, future := range futures {
		select {
		case <-future.Ok():
		case err := <-future.Err():
			return err
		}
	}
	return nil
}

// createGroup lets the client fetch ahead as it does by default.
func (c plainClient) createGroup() (err error) {
	c.consumer, err = c.CreateConsumer(context.Background(), topic, js.ConsumerConfig{Durable: group})
	return err
}

func (c plainClient) consume(count int) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	messages := make(chan js.Msg, count)
	subscription, err := c.consumer.Consume(func(m js.Msg) { messages <- m })
	if err != nil {
		return err
	}
	var taken atomic.Int64
	var running sync.WaitGroup
	errs := make([]error, handlers)
	for i := range errs {
		running.Go(func() {
			for errs[i] == nil && taken.Add(1) <= int64(count) {
				errs[i] = (<-messages).DoubleAck(ctx)
			}
		})
	}
	running.Wait()
	subscription.Stop()
	return errors.Join(errs...)
}
