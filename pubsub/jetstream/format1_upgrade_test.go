package jetstream_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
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

// oldGroupID is the ID of the group in release2/streams.json.
const oldGroupID = "2ETWCKPIL6JX"

func TestDeadLettersOfFormat1StayReadable(t *testing.T) {
	broker, operator := setUp(t, jetstream.Config{})
	ctx := t.Context()
	restoreStreams(t, operator, "release2")
	require.NoError(t, must(operator.Stream(ctx, "parley=orders=billing")).Purge(ctx))
	for _, m := range readFormat1("parley=orders=billing") {
		must(operator.PublishMsg(ctx, m))
	}
	list := func() (letters []string) {
		for d, err := range broker.DeadLetters(ctx, "orders", "billing") {
			require.NoError(t, err)
			letters = append(letters, fmt.Sprintf("%d %d %d %q %s %v %q", d.Offset, d.Time.UnixNano(), d.Delivery, d.Key, d.Value, d.Headers, d.Reason))
		}
		return letters
	}
	want := []string{`1 1 1 "ada l." one map[trace:a=b] "card declined"`, `2 1 1 "ada l." two map[] "card declined"`}
	require.Equal(t, want, list())
	consumeAll(t, broker, pubsub.Group{})
	waitForUpgrade(t, operator)
	require.Equal(t, want, list())
}

// connectOldConsumer makes the group look as if a consumer in format 1 were running.
func connectOldConsumer(t *testing.T, operator js.JetStream) (stop func()) {
	subscription := must(operator.Conn().SubscribeSync("parley.wake.group." + oldGroupID + ".*"))
	require.NoError(t, operator.Conn().Flush())
	return func() {
		require.NoError(t, subscription.Unsubscribe())
		require.NoError(t, operator.Conn().Flush())
	}
}

// offsetsByKey takes the messages that have been handled so far.
func offsetsByKey(messages <-chan pubsub.Message) map[string][]pubsub.Offset {
	offsets := map[string][]pubsub.Offset{}
	for range len(messages) {
		m := <-messages
		offsets[m.Key] = append(offsets[m.Key], m.Offset)
	}
	return offsets
}

var unsettledInOldGroup = map[string][]pubsub.Offset{"ada": {2}, "bob": {5, 6}, "eve": {9}}

func TestGroupIsUpgradedWhenTheLastOldConsumerHasStopped(t *testing.T) {
	broker, operator := setUp(t, jetstream.Config{PollInterval: 20 * time.Millisecond, Timeout: 10 * time.Second})
	ctx := t.Context()
	restoreStreams(t, operator, "release2")
	stopOld := connectOldConsumer(t, operator)
	logger, lines := newLogger()
	messages := consumeAll(t, broker, pubsub.Group{Logger: logger, Fair: true})
	lines.waitFor(t, "parley.wake.group."+oldGroupID+".partitioned")

	letter := must(first(broker.DeadLetters(ctx, "orders", "billing")))
	require.ErrorIs(t, letter.Redeliver(ctx), jetstream.ErrUnavailable)
	_, err := broker.DiscardAll(ctx, "orders", "billing")
	require.ErrorIs(t, err, jetstream.ErrUnavailable)
	require.ErrorIs(t, broker.MoveGroup(ctx, "orders", "billing", nil), jetstream.ErrUnavailable)
	require.Equal(t, "1", groupFormat(t, operator))
	require.Empty(t, messages)

	// The old consumer settles offset 9 before it stops.
	partition := must(operator.Consumer(ctx, "parley=orders", "billing="+oldGroupID+"=1"))
	require.NoError(t, must(partition.Next()).DoubleAck(ctx))
	stopOld()
	waitForUpgrade(t, operator)
	require.Equal(t, 1, waitUntilSettled(t, broker).DeadLetters)
	require.Equal(t, map[string][]pubsub.Offset{"ada": {2}, "bob": {5, 6}}, offsetsByKey(messages))
}

func TestUpgradeWaitsForAnOldConsumerThatReconnects(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *server.Server) {
		operator := operatorOf(t, s)
		restoreStreams(t, operator, "release2")
		stopOld := connectOldConsumer(t, operator)
		consumeAll(t, connectAt(t, s, 0), pubsub.Group{})
		for range 2 {
			time.Sleep(10 * time.Second)
			stopOld()
			time.Sleep(3 * time.Second)
			require.Equal(t, "1", groupFormat(t, operator))
			stopOld = connectOldConsumer(t, operator)
		}
		stopOld()
		time.Sleep(7 * time.Second)
		require.Equal(t, "2", groupFormat(t, operator))
	})
}

func TestConsumersThatStartAtOnceUpgradeAGroupOnce(t *testing.T) {
	t.Parallel()
	s := startServer(t, &testServer{})
	one, conn := connect(t, jetstream.Config{}, s)
	other, _ := connect(t, jetstream.Config{}, s)
	operator := must(js.New(conn))
	restoreStreams(t, operator, "release2")
	messages := make(chan pubsub.Message, 100)
	for _, broker := range []*jetstream.Broker{one, other} {
		startConsumer(t, broker, pubsub.Group{}, func(_ context.Context, m pubsub.Message) error {
			messages <- m
			return nil
		})
	}
	waitForUpgrade(t, operator)
	status := waitForStatus(t, one, func(s pubsub.Status) bool { return s.Unsettled() == 0 && s.Consumers == 2 })
	require.Equal(t, 1, status.DeadLetters)
	require.Equal(t, unsettledInOldGroup, offsetsByKey(messages))
}

func TestMissingPermissionForTheUpgradeEndsConsume(t *testing.T) {
	t.Parallel()
	for subject, format := range map[string]string{"parley.wake": "1", "$JS.API.STREAM.UPDATE": "1", "$JS.API.CONSUMER.INFO": "2"} {
		t.Run(subject, func(t *testing.T) {
			s := startAccount(t, "jetstream: enabled", fmt.Sprintf(`publish: {deny: "%s.>"}`, subject))
			admin, conn := connect(t, jetstream.Config{}, s, nats.UserInfo("admin", "p"))
			operator := must(js.New(conn))
			restoreStreams(t, operator, "release2")
			broker, _ := connect(t, jetstream.Config{}, s)
			err := receive(t, consume(t, broker, pubsub.Group{}, reject))
			require.ErrorIs(t, err, nats.ErrPermissionViolation)
			require.ErrorContains(t, err, subject)
			require.Equal(t, format, groupFormat(t, operator))

			messages := consumeAll(t, admin, pubsub.Group{})
			waitForUpgrade(t, operator)
			require.Equal(t, 1, waitUntilSettled(t, admin).DeadLetters)
			require.Equal(t, unsettledInOldGroup, offsetsByKey(messages))
		})
	}
}

func TestOnlyChangesUpgradeAGroup(t *testing.T) {
	t.Parallel()
	firstLetter := func(ctx context.Context, b *jetstream.Broker) pubsub.DeadLetter {
		return must(first(b.DeadLetters(ctx, "orders", "billing")))
	}
	for name, test := range map[string]struct {
		call               func(context.Context, *jetstream.Broker) error
		format             string
		unsettled, letters int
	}{
		"DeadLetters": {func(ctx context.Context, b *jetstream.Broker) error {
			_, err := first(b.DeadLetters(ctx, "orders", "billing"))
			return err
		}, "1", 4, 1},
		"Redeliver": {func(ctx context.Context, b *jetstream.Broker) error { return firstLetter(ctx, b).Redeliver(ctx) }, "2", 5, 0},
		"Discard":   {func(ctx context.Context, b *jetstream.Broker) error { return firstLetter(ctx, b).Discard(ctx) }, "2", 4, 0},
		"DiscardAll": {func(ctx context.Context, b *jetstream.Broker) error {
			_, err := b.DiscardAll(ctx, "orders", "billing")
			return err
		}, "2", 4, 0},
	} {
		t.Run(name, func(t *testing.T) {
			broker, operator := setUp(t, jetstream.Config{})
			restoreStreams(t, operator, "release2")
			require.NoError(t, test.call(t.Context(), broker))
			status := must(broker.Status(t.Context(), "orders", "billing"))
			require.Equal(t, []int{test.unsettled, test.letters}, []int{status.Unsettled(), status.DeadLetters})
			require.Equal(t, test.format, groupFormat(t, operator))
		})
	}
}

// The subject was out of reach of format 1. The dead letter was listed before the upgrade.
func TestUpgradeLeavesNothingBehind(t *testing.T) {
	broker, operator := setUp(t, jetstream.Config{})
	restoreStreams(t, operator, "release2")
	must(operator.Publish(t.Context(), "parley.topic.orders.15", nil))
	letter := must(first(broker.DeadLetters(t.Context(), "orders", "billing")))
	messages := consumeAll(t, broker, pubsub.Group{})
	waitUntilSettled(t, broker)
	require.Len(t, messages, 5)

	// A consumer in format 1 would delete the dead letter after this message.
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
