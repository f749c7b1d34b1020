package metrics_test

import (
	"context"
	"sync"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/wait"
	"github.com/parley-go/parley/pubsub"
)

const (
	queueBehind = "ParleyQueueBehind send"
	queueLags   = "ParleyQueueLags send"
)

// queueStories lists the stories of a consumer group.
var queueStories = []story{
	{name: "a group keeps up although it always has retries", run: func(m *monitor) {
		q := openQueue(m, pubsub.LogConfig{})
		q.produce(450 * time.Millisecond) // less than the shortest back-off
		var failed sync.Map
		q.consume(pubsub.Group{}, func(_ context.Context, message pubsub.Message) error {
			_, isRetry := failed.LoadOrStore(message.Offset, true)
			if isRetry {
				return nil
			}
			return errBroken
		})
		time.Sleep(17 * time.Minute)
	}},
	{name: "a message is delayed for a day", run: func(m *monitor) {
		q := openQueue(m, pubsub.LogConfig{})
		q.schedule(1, day)
		q.produce(20 * time.Second)
		q.consume(pubsub.Group{}, q.takes(8*time.Second, nil))
		time.Sleep(50 * time.Minute)
	}},
	{name: "all jobs take nine minutes", run: func(m *monitor) {
		q := openQueue(m, pubsub.LogConfig{})
		q.produce(time.Minute)
		q.consume(pubsub.Group{Concurrent: 12}, q.takes(9*time.Minute, nil))
		time.Sleep(50 * time.Minute)
	}},
	{name: "one job takes an hour", run: func(m *monitor) {
		q := openQueue(m, pubsub.LogConfig{})
		q.add("video")
		q.consume(pubsub.Group{MaxRun: 2 * time.Hour}, q.takes(time.Hour, nil))
		time.Sleep(time.Hour)
	}},
	{name: "a scheduled batch takes twenty minutes", run: func(m *monitor) {
		q := openQueue(m, pubsub.LogConfig{})
		q.schedule(120, 30*time.Minute)
		q.consume(pubsub.Group{}, q.takes(10*time.Second, nil))
		time.Sleep(51 * time.Minute)
	}},

	{name: "all handlers hang", alerts: []string{queueLags}, run: func(m *monitor) {
		q := openQueue(m, pubsub.LogConfig{})
		q.produce(20 * time.Second)
		q.consume(pubsub.Group{Concurrent: 4}, q.takes(day, nil))
		time.Sleep(50 * time.Minute)
	}},
	{name: "all handlers hang until MaxRun", alerts: []string{queueLags}, run: func(m *monitor) {
		q := openQueue(m, pubsub.LogConfig{})
		q.produce(20 * time.Second)
		q.consume(pubsub.Group{Concurrent: 4}, func(ctx context.Context, _ pubsub.Message) error {
			<-ctx.Done()
			return ctx.Err()
		})
		time.Sleep(50 * time.Minute)
	}},
	{name: "a consumer is five times too slow", alerts: []string{queueLags}, run: func(m *monitor) {
		q := openQueue(m, pubsub.LogConfig{})
		q.produce(20 * time.Second)
		q.consume(pubsub.Group{}, q.takes(100*time.Second, nil))
		time.Sleep(time.Hour)
	}},
	{name: "all handlers fail", alerts: []string{queueBehind}, run: func(m *monitor) {
		q := openQueue(m, pubsub.LogConfig{})
		q.produce(20 * time.Second)
		q.consume(pubsub.Group{}, q.takes(0, errBroken))
		time.Sleep(18 * time.Minute) // too short for an alert about dead letters
	}},
	{name: "all handlers time out beside a delayed message", alerts: []string{queueBehind}, run: func(m *monitor) {
		q := openQueue(m, pubsub.LogConfig{})
		q.schedule(1, day)
		q.produce(10 * time.Second)
		q.consume(pubsub.Group{}, q.takes(10300*time.Millisecond, errBroken))
		time.Sleep(30 * time.Minute)
	}},
	{name: "all handlers fail and no message gets a minute old", alerts: []string{queueBehind}, run: func(m *monitor) {
		q := openQueue(m, pubsub.LogConfig{MaxAge: 45 * time.Second, DropUnsettled: true})
		q.produce(7 * time.Second)
		q.consume(pubsub.Group{}, q.takes(0, errBroken))
		time.Sleep(20 * time.Minute)
	}},
	{name: "postponed messages starve the others without Fair", alerts: []string{queueBehind, queueLags}, run: func(m *monitor) {
		status := postponeThreeMessages(m, pubsub.Group{})
		require.Greater(m.T(), status.Waiting, 60)
	}},
	{name: "postponed messages cause no backlog with Fair", alerts: []string{queueBehind}, run: func(m *monitor) {
		status := postponeThreeMessages(m, pubsub.Group{Fair: true})
		require.Equal(m.T(), 3, status.Unsettled())
	}},
}

// postponeThreeMessages returns the status after 50 minutes in which one tenant times out, and the others work.
func postponeThreeMessages(m *monitor, group pubsub.Group) pubsub.Status {
	q := openQueue(m, pubsub.LogConfig{})
	for range 3 {
		q.add("down")
	}
	q.produce(47 * time.Second)
	timeOut := q.takes(5*time.Second, pubsub.Postpone(errBroken, 10*time.Second))
	q.consume(group, func(ctx context.Context, message pubsub.Message) error {
		if string(message.Value) == "down" {
			return timeOut(ctx, message)
		}
		return nil
	})
	time.Sleep(50 * time.Minute)
	return must(q.log.Status(m.ctx, "mail", "send"))
}

// A queue is a Log with the topic "mail" and the group "send".
type queue struct {
	*monitor
	log *pubsub.Log
}

func openQueue(m *monitor, config pubsub.LogConfig) queue {
	config.Machine = m.Join("a")
	log := closed(m.World, must(pubsub.OpenLog("/queue", config)))
	require.NoError(m.T(), m.watch("a").Add("events", log))
	return queue{m, log}
}

func (q queue) add(value string) { must(q.log.Append(q.T().Context(), "mail", "", []byte(value))) }

func (q queue) schedule(messages int, delay time.Duration) {
	for range messages {
		must(q.log.Append(q.ctx, "mail", "", nil, pubsub.DeliverAt(time.Now().Add(delay))))
	}
}

// produce adds a message in each period.
func (q queue) produce(period time.Duration) { q.every(period, func() { q.add("") }) }

// consume starts a consumer.
func (q queue) consume(group pubsub.Group, handler pubsub.Handler) {
	group.Name = "send"
	q.tasks.Go(func() {
		err := q.log.Consume(q.ctx, "mail", group, handler)
		assert.ErrorIs(q.T(), err, context.Canceled)
	})
}

// takes returns a handler that ignores its context, and has a fixed duration and result.
func (q queue) takes(duration time.Duration, result error) pubsub.Handler {
	return func(context.Context, pubsub.Message) error {
		wait.Slept(q.ctx, duration)
		return result
	}
}
