package jetstream_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/jetstream"
	"github.com/parley-go/parley/retry"
)

// fillDeadLetters rejects the messages of a group of 1 MiB, until the dead letters have no more room.
func fillDeadLetters(t *testing.T, s *server.Server, messages, keys, size int) (_ *jetstream.Broker, stop func()) {
	fill(t, s, messages, func(i int) pubsub.Record {
		return pubsub.Record{Key: strconv.Itoa(i % keys), Value: make([]byte, size)}
	})
	broker := (&link{server: s}).connect(t, jetstream.Config{GroupMaxBytes: 1 << 20})
	stop = startConsumer(t, broker, pubsub.Group{}, reject)
	time.Sleep(time.Second)
	require.True(t, must(broker.Status(t.Context(), "orders", "billing")).DeadLettersFull)
	return broker, stop
}

// removeRepeatedly calls RedeliverAll or DiscardAll several times, and returns the sum of the results.
func removeRepeatedly(t *testing.T, times int, remove func(context.Context, string, string) (int, error)) (sum int) {
	for range times {
		n, err := remove(t.Context(), "orders", "billing")
		require.NoError(t, err)
		sum += n
		time.Sleep(2 * time.Second)
	}
	return sum
}

func TestOperatorCanEmptyAFullGroup(t *testing.T) {
	const messages, size = 12, 120 << 10
	for _, keys := range []int{1, 3, messages} {
		t.Run(fmt.Sprintf("%d keys fail again", keys), func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, s *server.Server) {
				broker, _ := fillDeadLetters(t, s, messages, keys, size)
				removeRepeatedly(t, 8, broker.RedeliverAll)
				require.Equal(t, messages, removeRepeatedly(t, 8, broker.DiscardAll))
			})
		})
		t.Run(fmt.Sprintf("%d keys succeed", keys), func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, s *server.Server) {
				broker, stop := fillDeadLetters(t, s, messages, keys, size)
				stop()
				handled := consumeAll(t, broker, pubsub.Group{})
				removeRepeatedly(t, 5, broker.RedeliverAll)
				require.Equal(t, messages, len(handled))
			})
		})
	}
}

func TestReasonsOfAnOutageLeaveRoomToRedeliver(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *server.Server) {
		const messages = 800
		broker := (&link{server: s}).connect(t, jetstream.Config{GroupMaxBytes: 1 << 20})
		appendMany(t, broker, messages, make([]byte, 3000))
		var handled counter
		repaired := time.Now().Add(12 * time.Second)
		group := pubsub.Group{Concurrent: 32, MaxDeliveries: 2, Backoff: retry.Constant(5 * time.Second)}
		consume(t, broker, group, func(ctx context.Context, m pubsub.Message) error {
			time.Sleep(time.Millisecond)
			if time.Now().Before(repaired) {
				return errors.New(strings.Repeat("x", 900))
			}
			return handled.handle(ctx, m)
		})
		time.Sleep(time.Until(repaired))
		require.True(t, must(broker.Status(t.Context(), "orders", "billing")).DeadLettersFull)
		removeRepeatedly(t, 3, broker.RedeliverAll)
		require.EqualValues(t, messages, handled.Load())
	})
}
