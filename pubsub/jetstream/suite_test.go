package jetstream_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/cespare/xxhash/v2"
	"github.com/nats-io/nats.go"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/jetstream"
	"github.com/parley-go/parley/pubsub/pubsubtest"
)

const largePayload = "max_payload: 2MB"

// Each restart in the suite kills the server.
func TestSuite(t *testing.T) {
	t.Parallel()
	pubsubtest.TestBroker(t, pubsubtest.Config{Extended: true, Open: func(t *testing.T, dir string) (pubsub.Broker, func() error) {
		s := startServer(t, &testServer{dir: dir, settings: largePayload})
		broker, conn := connect(t, jetstream.Config{}, s)
		return broker, func() error {
			defer s.kill()
			defer conn.Close()
			return broker.Close()
		}
	}})
}

// A spreadBroker runs its consumers on other connections, so that requests reach the owner of a
// group through NATS.
type spreadBroker struct {
	*jetstream.Broker
	consumers [3]*jetstream.Broker
	calls     atomic.Int64
}

func (b *spreadBroker) Consume(ctx context.Context, topic string, group pubsub.Group, handle pubsub.Handler) error {
	return b.consumers[int(b.calls.Add(1))%len(b.consumers)].Consume(ctx, topic, group, handle)
}

func (b *spreadBroker) Close() error {
	return errors.Join(b.Broker.Close(), b.consumers[0].Close(), b.consumers[1].Close(), b.consumers[2].Close())
}

// runSpreadSuite gives each test its own prefix on the servers.
func runSpreadSuite(t *testing.T, config jetstream.Config, servers nats.CustomDialer, fair bool) {
	pubsubtest.TestBroker(t, pubsubtest.Config{Fair: fair, Extended: true, Open: func(t *testing.T, dir string) (pubsub.Broker, func() error) {
		config, b := config, &spreadBroker{}
		config.Prefix = fmt.Sprint(xxhash.Sum64String(dir))
		b.Broker, _ = connect(t, config, servers)
		for i := range b.consumers {
			b.consumers[i], _ = connect(t, config, servers)
		}
		return b, b.Close
	}})
}

func TestSuiteWithSeveralBrokers(t *testing.T) {
	t.Parallel()
	runSpreadSuite(t, jetstream.Config{}, startServer(t, &testServer{settings: largePayload}), false)
}

func TestSuiteWithFair(t *testing.T) {
	t.Parallel()
	runSpreadSuite(t, jetstream.Config{}, startServer(t, &testServer{settings: largePayload}), true)
}
