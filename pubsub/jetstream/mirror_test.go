package jetstream_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	js "github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub"
)

func TestMirrorOfADeletedTopicReplacesNoMessage(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *server.Server) {
		ctx, broker := t.Context(), connectAt(t, s, 0)
		appendMany(t, broker, 60, []byte("old"))
		must(operatorOf(t, s).CreateStream(ctx, js.StreamConfig{Name: "backup", Mirror: &js.StreamSource{Name: "parley=orders"}}))
		time.Sleep(10 * time.Second)
		require.NoError(t, broker.DeleteTopic(ctx, "orders"))

		messages := consumeAll(t, broker, pubsub.Group{})
		for i := range 30 { // the server chooses between the topic and the mirror at random
			value := strconv.Itoa(i)
			offset := must(broker.Append(ctx, "orders", "", []byte(value)))
			require.Equal(t, value, string(receive(t, messages).Value))
			require.Equal(t, value, string(must(first(broker.Read(ctx, "orders", offset))).Value))
		}
	})
}

// A mirror that has all settings of its topic announces each message a second time.
func TestAnnouncementsOfAMirrorDoNotStopTheOwner(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *server.Server) {
		ctx, broker, operator := t.Context(), connectAt(t, s, roundTrip), operatorOf(t, s)
		logger, lines := newLogger()
		messages := consumeAll(t, broker, pubsub.Group{Logger: logger})
		time.Sleep(time.Second)
		topic := must(operator.Stream(ctx, "parley=orders")).CachedInfo().Config
		must(operator.CreateStream(ctx, js.StreamConfig{Name: "backup", Mirror: &js.StreamSource{Name: topic.Name}, RePublish: topic.RePublish}))
		appendMany(t, broker, 3, nil)
		time.Sleep(10 * time.Second)
		require.Len(t, messages, 3)
		require.Empty(t, lines)
	})
}
