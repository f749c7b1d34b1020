package jetstream_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/jetstream"
)

func TestDistantOwnerOfABusyGroupIsReplaced(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *server.Server) {
		const messages = 600
		fill(t, s, messages, func(int) pubsub.Record { return pubsub.Record{} })
		var handled counter
		consume(t, connectAt(t, s, 80*roundTrip), pubsub.Group{}, handled.handle)
		handled.timeUntil(t, 1)
		logger, lines := newLogger()
		consume(t, connectAt(t, s, roundTrip), pubsub.Group{Logger: logger}, handled.handle)
		require.Less(t, handled.timeUntil(t, messages), 10*time.Second)
		require.EqualValues(t, messages, handled.Load())
		time.Sleep(20 * time.Second)
		require.Len(t, lines, 1, "the distant process does not take the group back")
		lines.waitFor(t, "the owner is slow")
	})
}

func TestOwnerStaysIfAllProcessesAreDistant(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *server.Server) {
		logger, lines := newLogger()
		for range 2 {
			consume(t, connectAt(t, s, 80*roundTrip), pubsub.Group{Logger: logger}, succeed)
			time.Sleep(10 * time.Second)
		}
		time.Sleep(10 * time.Second)
		require.Empty(t, lines)
	})
}

func TestTakeoverIsLoggedWithItsReason(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *server.Server) {
		stop := startConsumer(t, connectAt(t, s, roundTrip), pubsub.Group{}, succeed)
		time.Sleep(time.Second)
		logger, lines := newLogger()
		network := &link{server: s, roundTrip: roundTrip}
		consume(t, network.connect(t, jetstream.Config{}), pubsub.Group{Logger: logger}, succeed)
		time.Sleep(time.Second)
		stop()
		lines.waitFor(t, "the owner has stopped")

		logger, lines = newLogger()
		consume(t, connectAt(t, s, roundTrip), pubsub.Group{Logger: logger}, succeed)
		time.Sleep(time.Second)
		network.cut.Store(true)
		lines.waitFor(t, "the owner does not answer")
	})
}

// NATS ignores requests while it elects a leader, which can take 9 s.
func TestDefaultLeaseOutlastsAnElection(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *server.Server) {
		network := &link{server: s, roundTrip: roundTrip}
		broker := network.connect(t, jetstream.Config{})
		appendMany(t, broker, 1, nil)
		handlers := make(chan context.Context, 10)
		consume(t, broker, pubsub.Group{}, func(ctx context.Context, m pubsub.Message) error {
			handlers <- ctx
			return waitForEnd(ctx, m)
		})
		ctx := receive(t, handlers)
		time.Sleep(7 * time.Second) // just before a renewal
		network.cut.Store(true)
		time.Sleep(9 * time.Second)
		network.cut.Store(false)
		time.Sleep(40 * time.Second)
		require.NoError(t, context.Cause(ctx))
	})
}

// The answers to pings wait behind the messages on the link of the process that asks.
func TestProcessWithAThinLinkDoesNotTakeOver(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *server.Server) {
		fill(t, s, 32, func(int) pubsub.Record { return pubsub.Record{Value: make([]byte, 8<<10)} })
		logger, lines := newLogger()
		consume(t, connectAt(t, s, roundTrip), pubsub.Group{Logger: logger}, waitForEnd)
		time.Sleep(time.Second)
		thin := &link{server: s, roundTrip: roundTrip, bytesPerSecond: 200_000}
		consume(t, thin.connect(t, jetstream.Config{}), pubsub.Group{Concurrent: 8, Logger: logger}, func(context.Context, pubsub.Message) error {
			return pubsub.Postpone(errors.New("keep the link busy"), 0)
		})
		time.Sleep(30 * time.Second)
		require.Zero(t, len(lines), "no process logs a takeover")
	})
}
