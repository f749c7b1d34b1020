package jetstream_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/nats-io/nats.go"
	js "github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/jetstream"
)

// backUpTopic returns a function that restarts the server with the present messages of the topic.
// Its group stays as it is, as after a power failure that has lost only the writes of one stream.
func backUpTopic(t *testing.T, s *testServer) (restore func()) {
	files, backup := filepath.Join(s.dir, "jetstream", "$G", "streams", "parley=orders"), t.TempDir()
	s.stop(os.Interrupt)
	require.NoError(t, os.CopyFS(backup, os.DirFS(files)))
	s.start()
	return func() {
		s.kill()
		require.NoError(t, errors.Join(os.RemoveAll(files), os.CopyFS(files, os.DirFS(backup))))
		s.start()
	}
}

// loseMessages appends one message that the topic keeps and three that it loses. pass makes the
// group pass them.
func loseMessages(t *testing.T, pass func(*jetstream.Broker)) *jetstream.Broker {
	t.Parallel()
	s := startServer(t, &testServer{})
	broker, _ := connect(t, jetstream.Config{}, s)
	appendWhenAvailable(t, broker, "kept")
	restore := backUpTopic(t, s)
	for range 3 {
		appendWhenAvailable(t, broker, "lost")
	}
	pass(broker)
	restore()
	return broker
}

func settleAll(t *testing.T, broker pubsub.Broker, group pubsub.Group, handle pubsub.Handler) {
	stop := startConsumer(t, broker, group, handle)
	waitForStatus(t, broker, func(s pubsub.Status) bool { return s.Unsettled() == 0 && s.Consumers == 1 })
	stop()
}

func TestGroupNoticesReusedOffsets(t *testing.T) {
	for _, test := range []struct {
		start    pubsub.Offset
		moved    bool
		appended int
	}{{appended: 1}, {appended: 3}, {appended: 5}, {start: 5, appended: 5}, {moved: true, appended: 5}} {
		t.Run(fmt.Sprintf("%+v", test), func(t *testing.T) {
			broker := loseMessages(t, func(broker *jetstream.Broker) {
				settleAll(t, broker, pubsub.Group{Start: test.start}, succeed)
				if test.moved {
					require.NoError(t, broker.MoveGroup(t.Context(), "orders", "billing", pubsub.Offset(5)))
				}
			})
			for range test.appended {
				appendWhenAvailable(t, broker, "new")
			}
			messages := consumeAll(t, broker, pubsub.Group{})
			for i := range test.appended {
				require.EqualValues(t, 2+i, receive(t, messages).Offset)
			}
		})
	}
}

// Behind a leaf node or in a cluster, an owner can outlive the server that has the topic. It then
// sees only that an offset is announced again.
func TestOwnerChecksTheTopicWhenAnOffsetOfItsPredecessorIsAnnounced(t *testing.T) {
	broker, operator := setUp(t, jetstream.Config{})
	appendWhenAvailable(t, broker, "k")
	settleAll(t, broker, pubsub.Group{}, succeed)
	consume(t, broker, pubsub.Group{}, succeed)
	waitForStatus(t, broker, func(s pubsub.Status) bool { return s.Consumers == 1 })
	checks := must(operator.Conn().SubscribeSync("$JS.API.DIRECT.GET.parley=orders"))
	announcement := nats.Header{js.StreamHeader: {"parley=orders"}, js.SequenceHeader: {"1"}}
	require.NoError(t, operator.Conn().PublishMsg(&nats.Msg{Subject: "parley.wake.topic.orders.0", Header: announcement}))
	_, err := checks.NextMsg(timeout)
	require.NoError(t, err)
}

func TestDeadLettersAndNewMessagesWithTheSameOffsetsAreAllHandled(t *testing.T) {
	// hold returns a handler that holds the messages with a key until release is called.
	hold := func(t *testing.T, key string) (handle pubsub.Handler, keys <-chan string, release func()) {
		seen := make(chan string, 100)
		held, release := context.WithCancel(t.Context())
		return func(_ context.Context, m pubsub.Message) error {
			if seen <- m.Key; m.Key == key {
				<-held.Done()
			}
			return nil
		}, seen, release
	}
	setUp := func(t *testing.T) *jetstream.Broker {
		broker := loseMessages(t, func(broker *jetstream.Broker) { settleAll(t, broker, pubsub.Group{Start: pubsub.Offset(2)}, reject) })
		for range 3 {
			appendWhenAvailable(t, broker, "new")
		}
		return broker
	}
	requireAll := func(t *testing.T, broker pubsub.Broker, keys <-chan string, first string) {
		require.Zero(t, waitUntilSettled(t, broker).DeadLetters)
		counts := map[string]int{first: 1}
		for len(keys) > 0 {
			counts[<-keys]++
		}
		require.Equal(t, map[string]int{"lost": 3, "new": 3}, counts)
	}

	t.Run("dead letters first", func(t *testing.T) {
		broker := setUp(t)
		require.Equal(t, 3, must(broker.RedeliverAll(t.Context(), "orders", "billing")))
		handle, keys, release := hold(t, "lost")
		consume(t, broker, pubsub.Group{Concurrent: 2}, handle)
		first := receive(t, keys)
		release()
		requireAll(t, broker, keys, first)
	})
	t.Run("new messages first", func(t *testing.T) {
		broker := setUp(t)
		handle, keys, release := hold(t, "new")
		consume(t, broker, pubsub.Group{Concurrent: 2}, handle)
		first := receive(t, keys)
		for d, err := range broker.DeadLetters(t.Context(), "orders", "billing") {
			require.NoError(t, err)
			require.ErrorContains(t, d.Redeliver(t.Context()), fmt.Sprintf("has used offset %d twice", d.Offset))
		}
		release()
		waitUntilSettled(t, broker)
		require.Equal(t, 3, must(broker.RedeliverAll(t.Context(), "orders", "billing")))
		requireAll(t, broker, keys, first)
	})
}
