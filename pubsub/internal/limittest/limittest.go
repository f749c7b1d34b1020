// Package limittest takes a queue to its limits for the window, dead letters and retention, on the paths
// that onEachPath lists. Each test checks that the limit holds, that Status shows it, and that the way out
// works while a producer keeps appending. The tests run in real and in virtual time.
//
// The brokers of this library run these tests. They are not in pubsubtest, because the interface
// Broker promises no such limits.
package limittest

import (
	"context"
	"testing"

	"github.com/parley-go/parley/pubsub"
)

// A Broker has the methods that the tests use.
type Broker interface {
	pubsub.Broker
	pubsub.BatchAppender
	pubsub.Admin
}

// A Runner calls a test with an empty broker, and closes that broker in a cleanup.
type Runner func(t *testing.T, test func(*testing.T, Broker))

// MessageSize is the size of the value of each message, in bytes.
const MessageSize = 8000

// TestWindow needs a broker without limits.
func TestWindow(t *testing.T, run Runner) {
	onEachPath(t, run, func(q *queue) {
		q.keys = 2 * window
		exempt := q.beginOutage(5 * window) // the messages that do not wait for room
		if q.path.postponed {
			exempt = q.leasePostponed()
			q.append(window)
		}
		// Without further messages, those that were delayed are the only ones that wait.
		q.waitFor("a full window", func(s pubsub.Status) bool {
			return s.WindowFull && s.Leased+s.Retrying >= window
		})
		q.startProducer()
		q.waitForAppends()
		s := q.status()
		if most := max(window, exempt); s.Leased+s.Retrying > most || !s.WindowFull {
			q.Errorf("want a full window of at most %d messages, got %+v", most, s)
		}
		if exempt > 0 {
			q.waitFor("all exempt messages to pass Window", func(s pubsub.Status) bool { return s.Leased == exempt })
		}
		q.repair()
		q.drain()
		q.wantAllHandledExcept(0)
	})
}

// TestDeadLetters needs a broker that has room for at most limit dead letters, which is below 100.
func TestDeadLetters(t *testing.T, limit int, run Runner) {
	t.Run("redeliver", func(t *testing.T) {
		onEachPath(t, run, func(q *queue) {
			q.fillDeadLetters(limit)
			q.repair()
			q.removeDeadLetters(q.broker.RedeliverAll)
			q.wantAllHandledExcept(0)
		})
	})
	t.Run("discard", func(t *testing.T) {
		onEachPath(t, run, func(q *queue) {
			q.fillDeadLetters(limit)
			q.repair()
			discarded := q.removeDeadLetters(q.broker.DiscardAll)
			q.wantAllHandledExcept(discarded)
		})
	})
}

func (q *queue) fillDeadLetters(limit int) {
	isFull := func(s pubsub.Status) bool { return s.DeadLettersFull }
	q.append(2 * limit)
	q.startConsumer(maxDeliveries, q.reject)
	q.waitFor("DeadLettersFull", isFull)
	q.startProducer()
	if q.path.redelivered {
		q.redeliverAll()
	}
	q.waitForAppends()
	most := limit + window
	if q.path.postponed {
		most += postponedLetters
	}
	if s := q.waitFor("DeadLettersFull", isFull); s.DeadLetters > most {
		q.Fatalf("the limit is %d, so want at most %d dead letters, got %+v", limit, most, s)
	}
}

// removeDeadLetters drains the group, and returns the sum of the results of remove. It repeats the call,
// because messages that had no room become dead letters afterwards.
func (q *queue) removeDeadLetters(remove func(ctx context.Context, topic, group string) (int, error)) (sum int) {
	q.beforeStatus = func() {
		count, err := remove(q.Context(), topic, groupName)
		q.must(err)
		sum += count
	}
	q.drain()
	return sum
}

// TestRetentionDrops needs a broker whose retention deletes unsettled messages. It must keep them for
// at least a second, or keep at least 50. If maxBytes is not 0, a topic must stay below it.
func TestRetentionDrops(t *testing.T, maxBytes int64, run Runner) {
	onEachPath(t, run, func(q *queue) {
		q.createGroup()
		q.beginOutage(2 * window)
		redelivered := q.describe().Next
		q.startProducer()
		q.waitFor("dropped messages", func(s pubsub.Status) bool {
			return s.Dropped > window && q.describe().First >= redelivered
		})
		q.waitForAppends()
		if size := q.describe().Bytes; maxBytes > 0 && size > maxBytes {
			q.Errorf("the topic has %d bytes, want at most %d", size, maxBytes)
		}
		q.repair()
		q.wantAllHandledExcept(q.drain().Dropped)
		for _, offset := range q.letters {
			if !q.wasHandled(offset) {
				q.Errorf("retention has dropped the redelivered dead letter %d", offset)
			}
		}
	})
}
