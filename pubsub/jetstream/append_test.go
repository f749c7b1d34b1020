package jetstream_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	js "github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/jetstream"
)

func TestRepeatedBatchKeepsTheOrderOfItsKey(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *server.Server) {
		limitAccount := func(bytes int64) {
			limits := server.JetStreamAccountLimits{MaxMemory: -1, MaxStore: bytes, MaxStreams: -1, MaxConsumers: -1}
			require.NoError(t, s.GlobalAccount().UpdateJetStreamLimits(map[string]server.JetStreamAccountLimits{"": limits}))
		}
		broker := connectAt(t, s, 0)
		limitAccount(100 << 10)
		appendMany(t, broker, 9, make([]byte, 10<<10))
		batch := []pubsub.Record{
			{Key: "order", Value: make([]byte, 20<<10), Headers: []pubsub.Header{pubsub.ID("created")}},
			{Key: "order", Headers: []pubsub.Header{pubsub.ID("canceled")}},
		}
		_, err := broker.AppendBatch(t.Context(), "orders", batch)
		require.ErrorIs(t, err, pubsub.ErrFull)
		limitAccount(10 << 20)
		require.Equal(t, []pubsub.Offset{10, 11}, must(broker.AppendBatch(t.Context(), "orders", batch)))
	})
}

func TestOnlyARepeatedKeyWithAnIDCostsARoundTrip(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *server.Server) {
		broker := connectAt(t, s, roundTrip)
		appendMany(t, broker, 1, nil)
		for name, c := range map[string]struct {
			keys       []string
			hasIDs     bool
			roundTrips int
		}{
			"no ids":        {[]string{"a", "a", "a"}, false, 1},
			"no keys":       {[]string{"", "", ""}, true, 1},
			"distinct keys": {[]string{"a", "b", "c"}, true, 1},
			"repeated keys": {[]string{"a", "b", "a", "b", "b"}, true, 3},
		} {
			records := make([]pubsub.Record, len(c.keys))
			for i, key := range c.keys {
				records[i].Key = key
				if c.hasIDs {
					records[i].Headers = []pubsub.Header{pubsub.ID(name + strconv.Itoa(i))}
				}
			}
			start := time.Now()
			must(broker.AppendBatch(t.Context(), "orders", records))
			require.EqualValues(t, c.roundTrips, time.Since(start)/roundTrip, name)
		}
	})
}

// During a migration, a plain NATS client has published the event that the new producer repeats.
func TestRepeatOfAPlainNATSMessageSucceedsWithAnyKey(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *server.Server) {
		broker := (&link{server: s}).connect(t, jetstream.Config{Partitions: 1})
		appendMany(t, broker, 1, nil)
		must(operatorOf(t, s).Publish(t.Context(), "parley.topic.orders.0", nil, js.WithMsgID("event-17")))
		require.EqualValues(t, 2, must(broker.Append(t.Context(), "orders", "acme", nil, pubsub.ID("event-17"))))
	})
}
