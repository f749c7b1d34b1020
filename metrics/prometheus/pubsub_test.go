package metrics_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metrics "github.com/parley-go/parley/metrics/prometheus"
	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/retry"
	"github.com/parley-go/parley/transport/sim"
)

// fixedLog has a different number in each field. Only its topic orders answers.
type fixedLog struct{ pubsub.Broker }

func (fixedLog) Topics() []pubsub.Topic {
	return []pubsub.Topic{{Name: "orders", First: 11, Next: 101, Bytes: 4096, Groups: []string{"billing"}}}
}

func (fixedLog) Status(ctx context.Context, topic, _ string) (pubsub.Status, error) {
	if topic != "orders" {
		<-ctx.Done()
		return pubsub.Status{}, ctx.Err()
	}
	return pubsub.Status{Waiting: 1, Leased: 2, Retrying: 3, DeadLetters: 4, Dropped: 5, Consumers: 6, BlockedKeys: 7, Delayed: 8, ExpiredDeadLetters: 9, WindowFull: true}, nil
}

func TestLagOfConsumers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, err := pubsub.OpenLog(t.TempDir(), pubsub.LogConfig{})
		require.NoError(t, err)
		defer log.Close()
		c := metrics.New()
		require.NoError(t, c.Add("shop", log))
		for range 3 {
			_, err := log.Append(t.Context(), "orders", "ada", nil)
			require.NoError(t, err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err = log.Consume(ctx, "orders", pubsub.Group{Name: "billing"}, func(context.Context, pubsub.Message) error {
			return retry.After(errors.New("card declined"), time.Hour)
		})
		require.ErrorIs(t, err, context.DeadlineExceeded)
		page := text(t, c)
		require.Contains(t, page, `parley_pubsub_topic_appended_messages_total{name="shop",topic="orders"} 3`)
		require.Contains(t, page, `parley_pubsub_group_lag_messages{group="billing",name="shop",state="waiting",topic="orders"} 2`)
		require.Contains(t, page, `parley_pubsub_group_lag_seconds{group="billing",name="shop",topic="orders"} 60`)
	})
}

// fixedMonitor has the methods of a kafka.Monitor.
type fixedMonitor struct {
	topic string
	held  error
}

func (m *fixedMonitor) Subscription() (topic, group string) { return m.topic, "billing" }
func (m *fixedMonitor) Status() pubsub.Status               { return pubsub.Status{Waiting: 9, Consumers: 1} }
func (m *fixedMonitor) Err() error                          { return m.held }

func TestAConsumerThatIsHeldUpShowsItsLagAndAProblem(t *testing.T) {
	c, monitor := metrics.New(), &fixedMonitor{}
	require.NoError(t, c.Add("shop", monitor))
	require.NotContains(t, text(t, c), "billing")

	const lag = `parley_pubsub_group_lag_messages{group="billing",name="shop",state="waiting",topic="orders"} 9`
	monitor.topic = "orders"
	require.Contains(t, text(t, c), lag)
	require.NotContains(t, text(t, c), "queue_stopped")

	monitor.held = errors.New("commits fail")
	require.Contains(t, text(t, c), lag)
	require.Contains(t, text(t, c), `parley_problem{group="billing",kind="queue_stopped",name="shop"`)
}

type delayError struct{ error }

func (delayError) OnlyDelays() bool { return true }

func TestAConsumerThatIsOnlyDelayedHasAWarning(t *testing.T) {
	delay := delayError{errors.New("a transaction is open")}
	c, monitor := metrics.New(), &fixedMonitor{topic: "orders", held: errors.Join(delay)}
	require.NoError(t, c.Add("shop", monitor))
	require.Contains(t, text(t, c), `kind="queue_behind",name="shop",severity="warning"`)
	require.NotContains(t, text(t, c), "queue_stopped")

	monitor.held = errors.Join(delay, errors.New("no handler is free"))
	require.Contains(t, text(t, c), "queue_stopped")
}

func TestBrokerThatHangsDoesNotStopTheScrape(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := metrics.New()
		require.ErrorIs(t, c.Add("shop", metrics.Groups{}), metrics.ErrInvalid)
		require.NoError(t, c.Add("shop", metrics.Groups{Broker: fixedLog{}, Topics: map[string][]string{"orders": {"a", "a"}, "hangs": {"a"}}}))
		page := text(t, c)
		require.Contains(t, page, `parley_pubsub_group_up{group="a",name="shop",topic="orders"} 1`)
		require.Contains(t, page, `parley_pubsub_group_up{group="a",name="shop",topic="hangs"} 0`)
	})
}

// A farBroker answers after a round trip of 30 ms, and counts the calls that wait for it.
type farBroker struct {
	pubsub.Broker
	mu            sync.Mutex
	waiting, most int
}

func (b *farBroker) Status(ctx context.Context, _, _ string) (pubsub.Status, error) {
	b.count(1)
	defer b.count(-1)
	time.Sleep(30 * time.Millisecond)
	return pubsub.Status{}, ctx.Err()
}

func (b *farBroker) count(change int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waiting += change
	b.most = max(b.most, b.waiting)
}

func TestManyGroupsOfAFarBrokerRaiseNoAlert(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var groups []string
		for i := range 1100 {
			groups = append(groups, fmt.Sprint("group-", i))
		}
		broker := new(farBroker)
		series := countSeries(t, metrics.Groups{Broker: broker, Topics: map[string][]string{"orders": groups}})
		require.Zero(t, series["parley_problem"])
		require.Equal(t, len(groups), series["parley_pubsub_group_up"])
		require.Equal(t, 1024, broker.most)
	})
}

func TestStalledLogShowsItsTopicsAndTheCause(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		t, c := w.T(), metrics.New()
		log := closed(w, must(pubsub.OpenLog("/queue", pubsub.LogConfig{Machine: w.Join("a")})))
		require.NoError(t, c.Add("shop", log))
		must(log.Append(t.Context(), "mail", "", nil))
		w.SetDisk("a", sim.DiskFaults{Stalled: true})
		defer w.SetDisk("a", sim.DiskFaults{})
		go log.Append(t.Context(), "mail", "", nil)
		time.Sleep(6 * time.Second)
		require.Contains(t, text(t, c), `parley_pubsub_topic_size_bytes{name="shop",topic="mail"}`)
		require.Regexp(t, `kind="storage_failed".* 1`, text(t, c))

		go log.Consume(t.Context(), "mail", pubsub.Group{Name: "new"}, func(context.Context, pubsub.Message) error { return nil })
		time.Sleep(time.Second)
		require.Regexp(t, `kind="storage_failed".* 1`, text(t, c), "while a new group locks the topic")
	})
}

// fullLog has reached a limit of its own, and two of its topic.
type fullLog struct{ fixedLog }

func (fullLog) ReachedLimits() []pubsub.ReachedLimit {
	return []pubsub.ReachedLimit{{Reason: "topics"}, {Topic: "orders", Reason: "bytes"}, {Topic: "orders", Reason: "groups"}}
}

func TestLimitsOfALogHaveOneSeriesForEachTopic(t *testing.T) {
	c := metrics.New()
	require.NoError(t, c.Add("shop", fullLog{}))
	page := text(t, c)
	require.Regexp(t, `parley_problem{kind="near_limit",name="shop",severity="warning",source="\w+"} 1`, page)
	require.Regexp(t, `parley_problem{kind="near_limit",name="shop",.*topic="orders"} 1`, page)
}

// damagedLog has a topic that it could not open, and one with a damaged record.
type damagedLog struct{ fixedLog }

func (damagedLog) Topics() []pubsub.Topic {
	return []pubsub.Topic{{Name: "mail", Damage: "a file is missing"}, {Name: "orders", First: 1, Next: 8, Damage: "a record is damaged"}}
}

func TestTopicThatCannotBeOpenedHasAProblemAndNoNumbers(t *testing.T) {
	c := metrics.New()
	require.NoError(t, c.Add("shop", damagedLog{}))
	page := text(t, c)
	require.Regexp(t, `parley_problem{kind="data_damaged".*topic="mail"} 1`, page)
	require.NotRegexp(t, `parley_pubsub_topic_.*topic="mail"`, page)
	require.Contains(t, page, `parley_pubsub_topic_stored_messages{name="shop",topic="orders"} 7`)
}
