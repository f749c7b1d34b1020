package jetstream_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	js "github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/jetstream"
)

// In the files of each release, the offsets 1, 4, 7 and 8 are handled, 2 is a redelivered
// dead letter, 3 is a dead letter, 5 is leased, and 6 and 9 are waiting.
func TestGroupOfAReleaseKeepsItsProgress(t *testing.T) {
	for _, release := range []string{"release2", "release3"} {
		t.Run(release, func(t *testing.T) {
			broker, operator := setUp(t, jetstream.Config{})
			restoreStreams(t, operator, release)
			// Restored messages have new times, so the group would take its last one for a reused offset.
			require.NoError(t, must(operator.Stream(t.Context(), "parley=orders")).DeleteMsg(t.Context(), 8))
			status := must(broker.Status(t.Context(), "orders", "billing"))
			require.Equal(t, []int{4, 1}, []int{status.Unsettled(), status.DeadLetters})

			messages := consumeAll(t, broker, pubsub.Group{})
			waitUntilSettled(t, broker)
			letter := must(first(broker.DeadLetters(t.Context(), "orders", "billing")))
			require.Equal(t, "card declined", letter.Reason)
			require.NoError(t, letter.Redeliver(t.Context()))
			waitUntilSettled(t, broker)

			got := map[string][]pubsub.Offset{}
			for range len(messages) {
				m := <-messages
				require.Equal(t, fmt.Sprint("order ", m.Offset), string(m.Value))
				require.Equal(t, map[string]string{"trace": "a=b"}, m.Headers)
				got[m.Key] = append(got[m.Key], m.Offset)
			}
			require.Equal(t, map[string][]pubsub.Offset{"ada": {2, 3}, "bob": {5, 6}, "eve": {9}}, got)
			waitForUpgrade(t, operator)
		})
	}
}

func groupFormat(t *testing.T, operator js.JetStream) string {
	return must(operator.Stream(t.Context(), "parley=orders=billing")).CachedInfo().Config.Metadata["parley.format"]
}

func waitForUpgrade(t *testing.T, operator js.JetStream) {
	eventually(t, func() bool { return must(operator.AccountInfo(t.Context())).Consumers == 0 })
	require.Equal(t, "2", groupFormat(t, operator))
}

func TestGroupIsUpgradedWhenTheLastOldConsumerHasStopped(t *testing.T) {
	t.Parallel()
	s := startServer(t, &testServer{})
	old, conn := connect(t, jetstream.Config{Partitions: 4, DisableGroupUpgrade: true}, s)
	config := jetstream.Config{PollInterval: 20 * time.Millisecond, Timeout: 10 * time.Second}
	operator, group := must(js.New(conn)), pubsub.Group{Lease: time.Hour, Grace: time.Hour}
	handled, byNew := make(chan pubsub.Message, 100_000), make(chan struct{}, 100_000)
	stopOld := startConsumer(t, old, group, func(_ context.Context, m pubsub.Message) error {
		handled <- m
		return nil
	})
	waitUntilSettled(t, old)
	for range 2 {
		broker, _ := connect(t, config, s)
		startConsumer(t, broker, group, func(_ context.Context, m pubsub.Message) error {
			handled <- m
			byNew <- struct{}{}
			return nil
		})
	}
	appended := 0
	appendUntil := func(condition func() bool) {
		eventually(t, func() bool {
			appendMany(t, old, 3, nil)
			appended += 3
			return condition()
		})
	}
	appendUntil(func() bool { return len(byNew) > 5 })
	require.Equal(t, "1", groupFormat(t, operator))
	stopOld()
	appendUntil(func() bool { return groupFormat(t, operator) == "2" })
	waitForUpgrade(t, operator)
	waitUntilSettled(t, old)
	require.Len(t, handled, appended)
	last := map[string]pubsub.Offset{}
	for range appended {
		m := <-handled
		require.Greater(t, m.Offset, last[m.Key])
		last[m.Key] = m.Offset
	}
}

// The subject was out of reach of release 2. The dead letter was listed before the upgrade.
func TestUpgradeLeavesNothingBehind(t *testing.T) {
	broker, operator := setUp(t, jetstream.Config{})
	restoreStreams(t, operator, "release2")
	must(operator.Publish(t.Context(), "parley.topic.orders.15", nil))
	letter := must(first(broker.DeadLetters(t.Context(), "orders", "billing")))
	messages := consumeAll(t, broker, pubsub.Group{})
	waitUntilSettled(t, broker)
	require.Len(t, messages, 5)

	// Release 2 would delete the dead letter after this message.
	copied := readStreams(t, "release2")[1].Messages[1]
	_, err := operator.Conn().Request(copied.Subject, nil, timeout)
	require.ErrorIs(t, err, nats.ErrNoResponders)
	require.NoError(t, letter.Redeliver(t.Context()))
	waitUntilSettled(t, broker)
	require.Len(t, messages, 6)
}

// The consumer is cut off after each number of writes, until it gets through the whole upgrade.
func TestUpgradeSurvivesACrashAtAnyPoint(t *testing.T) {
	t.Parallel()
	s := startServer(t, &testServer{})
	broker, conn := connect(t, jetstream.Config{}, s)
	operator := must(js.New(conn))
	step := int64(1)
	if testing.Short() {
		step = 7
	}
	for writes, finished := step, false; !finished; writes += step {
		restoreStreams(t, operator, "release2")
		network := &faultyNetwork{server: s}
		crashing, crashingConn := connect(t, jetstream.Config{}, network)
		network.writesLeft.Store(writes)
		result := consume(t, crashing, pubsub.Group{Lease: time.Hour}, waitForEnd)
		eventually(t, network.cut.Load)
		crashingConn.Close()
		receive(t, result)
		finished = must(operator.AccountInfo(t.Context())).Consumers == 0

		status := must(broker.Status(t.Context(), "orders", "billing"))
		require.Equal(t, []int{4, 1}, []int{status.Unsettled(), status.DeadLetters}, "after %d writes", writes)
		require.Equal(t, 1, must(broker.RedeliverAll(t.Context(), "orders", "billing")))
		require.Equal(t, 5, must(broker.Status(t.Context(), "orders", "billing")).Unsettled())
		require.NoError(t, broker.DeleteTopic(t.Context(), "orders"))
	}
}
