package pubsub_test

import (
	"context"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// connectNATS starts an embedded server. With DontListen, the connection is a pipe in memory.
func connectNATS(b *testing.B, options *server.Options) (*server.Server, *nats.Conn) {
	options.Host, options.Port, options.NoSigs = "127.0.0.1", server.RANDOM_PORT, true
	s, err := server.NewServer(options)
	check(b, err)
	s.Start()
	b.Cleanup(s.Shutdown)
	if !s.ReadyForConnections(time.Minute) {
		b.Fatal("nats-server did not start")
	}
	client := nats.GetDefaultOptions()
	client.Timeout = time.Minute
	if options.DontListen {
		client.InProcessServer = s
	} else {
		client.Url = s.ClientURL()
	}
	conn, err := client.Connect()
	check(b, err)
	b.Cleanup(conn.Close)
	return s, conn
}

// A jetStreamLog uses the client of NATS directly, not through pubsub/jetstream.
type jetStreamLog struct {
	jetstream.JetStream
	consumer jetstream.Consumer // of the group
}

func openJetStream(b *testing.B, overTCP, syncAlways bool) *jetStreamLog {
	_, conn := connectNATS(b, &server.Options{JetStream: true, StoreDir: b.TempDir(), SyncAlways: syncAlways, DontListen: !overTCP})
	js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(time.Minute))
	check(b, err)
	_, err = js.CreateStream(b.Context(), jetstream.StreamConfig{Name: topic})
	check(b, err)
	return &jetStreamLog{JetStream: js}
}

func (l *jetStreamLog) append(_ string, value []byte) error {
	_, err := l.Publish(context.Background(), topic, value)
	return err
}

// replay uses the settings of an ordered consumer.
func (l *jetStreamLog) replay(messages int) error {
	ctx := context.Background()
	consumer, err := l.CreateConsumer(ctx, topic, jetstream.ConsumerConfig{Name: "replay", AckPolicy: jetstream.AckNonePolicy, MemoryStorage: true})
	if err != nil {
		return err
	}
	if err := receive(consumer, messages, func(jetstream.Msg) error { return nil }); err != nil {
		return err
	}
	return l.DeleteConsumer(ctx, topic, "replay")
}

func (l *jetStreamLog) createGroup() (err error) {
	l.consumer, err = l.CreateConsumer(context.Background(), topic, jetstream.ConsumerConfig{Durable: group, MaxAckPending: handlers})
	return err
}

// consume waits for the server's confirmation only of the last acknowledgement.
func (l *jetStreamLog) consume(messages int) error {
	return receive(l.consumer, messages, func(m jetstream.Msg) error {
		messages--
		if messages == 0 {
			return m.DoubleAck(context.Background())
		}
		return m.Ack()
	})
}

func (l *jetStreamLog) deleteGroup() error {
	return l.DeleteConsumer(context.Background(), topic, group)
}

func receive(consumer jetstream.Consumer, count int, handle func(jetstream.Msg) error) error {
	messages, err := consumer.Messages()
	if err != nil {
		return err
	}
	defer messages.Stop()
	for range count {
		m, err := messages.Next()
		if err != nil {
			return err
		}
		if err := handle(m); err != nil {
			return err
		}
	}
	return nil
}
