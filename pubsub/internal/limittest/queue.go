package limittest

import (
	"context"
	"errors"
	"math"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/retry"
)

const (
	topic     = "orders"
	groupName = "billing"

	window           = 4
	maxDeliveries    = 2
	postponedLetters = 2 * window // the first messages, which reject postpones once on the path Postpone

	delay   = 300 * time.Millisecond
	pause   = 20 * time.Millisecond // between two appends, two deliveries of a message, or two calls of Status
	timeout = time.Minute           // of each wait
)

var errOutage = errors.New("the database is down")

// A path is a way in which messages enter a topic, or the window of a group.
type path struct {
	name                                  string
	unbatched, withIDs, keyed, delayed    bool // of the producer
	retried, fair, postponed, redelivered bool // of the group
}

func onEachPath(t *testing.T, run Runner, test func(*queue)) {
	for _, p := range []path{
		{name: "plain"},
		{name: "keys", keyed: true},
		{name: "delays", delayed: true},
		{name: "retries", retried: true},
		{name: "redelivered", redelivered: true},
		{name: "Append", unbatched: true},
		{name: "ID", withIDs: true},
		{name: "Fair", retried: true, fair: true},
		{name: "Postpone", postponed: true},
	} {
		t.Run(p.name, func(t *testing.T) {
			run(t, func(t *testing.T, broker Broker) {
				q := &queue{T: t, broker: broker, path: p, keys: window - 1}
				q.repaired = make(chan struct{})
				q.handled = map[pubsub.Offset]bool{}
				q.postponed = map[pubsub.Offset]bool{}
				test(q)
			})
		})
	}
}

// A queue is a topic with one producer and one group, whose handler fails until it is repaired.
type queue struct {
	*testing.T
	broker       Broker
	path         path
	keys         int             // by default too few to fill the window, so that the group reaches all messages
	letters      []pubsub.Offset // that beginOutage has redelivered
	repaired     chan struct{}
	stopProducer func()
	beforeStatus func() // optional, for waitFor

	appended, refused atomic.Int64
	stoppedPostponing atomic.Bool // see leasePostponed

	mu        sync.Mutex
	handled   map[pubsub.Offset]bool
	postponed map[pubsub.Offset]bool // by reject
}

func (q *queue) must(err error) {
	q.Helper()
	if err != nil {
		q.Fatal(err)
	}
}

// start runs f until stop is called or the test ends.
func (q *queue) start(f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(q.Context())
	var running sync.WaitGroup
	running.Go(func() { f(ctx) })
	stop = func() {
		cancel()
		running.Wait()
	}
	q.Cleanup(stop)
	return stop
}

// newRecord returns the message with a number. A refused message is sent again with the same number.
func (q *queue) newRecord(number int) pubsub.Record {
	record := pubsub.Record{Value: make([]byte, MessageSize)}
	if q.path.keyed {
		record.Key = strconv.Itoa(number % q.keys)
	}
	if q.path.delayed {
		record.Headers = append(record.Headers, pubsub.DeliverAt(time.Now().Add(delay)))
	}
	if q.path.withIDs {
		record.Headers = append(record.Headers, pubsub.ID(strconv.Itoa(number)))
	}
	return record
}

func (q *queue) tryAppend(count int) error {
	ctx := context.WithoutCancel(q.Context())
	records := make([]pubsub.Record, count)
	for i := range records {
		records[i] = q.newRecord(int(q.appended.Load()) + i)
	}
	if !q.path.unbatched {
		offsets, err := q.broker.AppendBatch(ctx, topic, records)
		q.appended.Add(int64(len(offsets)))
		return err
	}
	for _, record := range records {
		if _, err := q.broker.Append(ctx, topic, record.Key, record.Value, record.Headers...); err != nil {
			return err
		}
		q.appended.Add(1)
	}
	return nil
}

// append sends the first message alone, because a cluster can fail a batch while a new topic gets its leader.
func (q *queue) append(count int) {
	q.Helper()
	q.must(q.tryAppend(1))
	q.must(q.tryAppend(count - 1))
}

func (q *queue) startProducer() {
	q.stopProducer = q.start(func(ctx context.Context) {
		for ctx.Err() == nil {
			if err := q.tryAppend(1); errors.Is(err, pubsub.ErrFull) {
				q.refused.Add(1)
			} else if err != nil {
				q.Errorf("append: %v", err)
				return
			}
			time.Sleep(pause)
		}
	})
}

// startConsumer has more handlers than Window allows. They call fail until the repair.
func (q *queue) startConsumer(deliveries int, fail pubsub.Handler) (stop func()) {
	group := pubsub.Group{
		Name: groupName, Concurrent: 10 * window, Window: window, Lease: time.Hour,
		MaxDeliveries: deliveries, Backoff: retry.Constant(pause), Fair: q.path.fair,
	}
	handle := func(ctx context.Context, m pubsub.Message) error {
		select {
		case <-q.repaired:
		default:
			if err := fail(ctx, m); err != nil {
				return err
			}
		}
		q.mu.Lock()
		defer q.mu.Unlock()
		q.handled[m.Offset] = true
		return nil
	}
	return q.start(func(ctx context.Context) {
		if err := q.broker.Consume(ctx, topic, group, handle); ctx.Err() == nil {
			q.Errorf("Consume: %v", err)
		}
	})
}

// createGroup must precede the first message, because a group does not count what retention has deleted
// before it began. A cluster can take seconds to answer a new consumer.
func (q *queue) createGroup() {
	stop := q.startConsumer(math.MaxInt, q.hold)
	defer stop()
	q.waitFor("the consumer", func(s pubsub.Status) bool { return s.Consumers > 0 })
}

// reject makes a dead letter of each message.
func (q *queue) reject(_ context.Context, m pubsub.Message) error {
	switch {
	case q.path.retried:
		return errOutage
	case q.path.postponed && m.Offset <= postponedLetters && q.markPostponed(m.Offset):
		return pubsub.Postpone(errOutage, delay)
	}
	return retry.Permanent(errOutage)
}

// markPostponed reports whether this is its first call for a message.
func (q *queue) markPostponed(offset pubsub.Offset) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	isFirst := !q.postponed[offset]
	q.postponed[offset] = true
	return isFirst
}

// hold keeps each message unsettled until the repair.
func (q *queue) hold(ctx context.Context, _ pubsub.Message) error {
	if q.path.fair {
		time.Sleep(pause) // repeats yield to later messages only if they have used their share of the time
	}
	switch {
	case q.path.retried:
		return errOutage
	case q.path.postponed && !q.stoppedPostponing.Load():
		return pubsub.Postpone(errOutage, delay)
	}
	select {
	case <-q.repaired:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// beginOutage appends messages, and starts a consumer that settles none until the repair. It returns how
// many dead letters it has redelivered before them.
func (q *queue) beginOutage(messages int) (letters int) {
	if q.path.redelivered {
		q.makeDeadLetters(2 * window)
		letters = q.redeliverAll()
	}
	q.append(messages)
	q.startConsumer(math.MaxInt, q.hold)
	q.waitFor("the consumer", func(s pubsub.Status) bool { return s.Consumers > 0 })
	return letters
}

// leasePostponed waits until the group has begun all messages, because postponed ones do not count for
// Window. It then lets the handlers keep them, so that they count again. It returns their number.
func (q *queue) leasePostponed() int {
	count := int(q.appended.Load())
	q.waitFor("all postponed messages to pass Window", func(s pubsub.Status) bool { return s.Leased+s.Retrying == count })
	q.stoppedPostponing.Store(true)
	q.waitFor("all due messages to pass Window", func(s pubsub.Status) bool { return s.Leased == count })
	return count
}

func (q *queue) makeDeadLetters(count int) {
	stop := q.startConsumer(maxDeliveries, q.reject)
	defer stop()
	for len(q.letters) < count { // on a busy machine, MaxAge can be faster than the consumer
		q.append(count - len(q.letters))
		q.waitFor("dead letters", func(s pubsub.Status) bool { return s.Unsettled() == 0 })
		q.letters = nil
		for letter, err := range q.broker.DeadLetters(q.Context(), topic, groupName) {
			q.must(err)
			q.letters = append(q.letters, letter.Offset)
		}
	}
}

func (q *queue) redeliverAll() int {
	q.Helper()
	count, err := q.broker.RedeliverAll(q.Context(), topic, groupName)
	q.must(err)
	return count
}

func (q *queue) repair() { close(q.repaired) }

// drain waits until the group has passed the backlog and a later message. Only then does it stop the
// producer. It returns the status of the empty group.
func (q *queue) drain() pubsub.Status {
	q.Helper()
	later := pubsub.Offset(q.appended.Load() + 2)
	q.waitFor("the end of the backlog", func(s pubsub.Status) bool {
		return q.appended.Load() >= int64(later) && (s.Oldest == 0 || s.Oldest > later)
	})
	q.stopProducer()
	return q.waitFor("an empty group", func(s pubsub.Status) bool {
		return s.Unsettled() == 0 && s.DeadLetters == 0 && !s.WindowFull && !s.DeadLettersFull
	})
}

func (q *queue) status() pubsub.Status {
	q.Helper()
	return q.waitFor("the group", func(pubsub.Status) bool { return true })
}

func (q *queue) describe() pubsub.Topic {
	q.Helper()
	topics, err := q.broker.ListTopics(q.Context())
	q.must(err)
	return topics[0]
}

// waitFor waits until the group exists and ok accepts its status.
func (q *queue) waitFor(what string, ok func(pubsub.Status) bool) pubsub.Status {
	q.Helper()
	for start := time.Now(); ; time.Sleep(pause) {
		if q.beforeStatus != nil {
			q.beforeStatus()
		}
		s, err := q.broker.Status(q.Context(), topic, groupName)
		if err == nil && ok(s) {
			return s
		}
		if time.Since(start) > timeout || err != nil && !errors.Is(err, pubsub.ErrNotFound) {
			q.Fatalf("waiting for %s, got %+v and the error %v", what, s, err)
		}
	}
}

// waitForAppends gives a group the time and the messages to exceed its limit.
func (q *queue) waitForAppends() {
	q.Helper()
	attempts := func() int64 { return q.appended.Load() + q.refused.Load() }
	want := attempts() + int64(delay/pause) + 2*window
	q.waitFor("the producer", func(pubsub.Status) bool { return attempts() >= want })
}

func (q *queue) wasHandled(offset pubsub.Offset) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.handled[offset]
}

func (q *queue) wantAllHandledExcept(count int) {
	q.Helper()
	q.mu.Lock()
	defer q.mu.Unlock()
	if appended := int(q.appended.Load()); len(q.handled) != appended-count {
		q.Errorf("the group has handled %d of %d messages, want all but %d", len(q.handled), appended, count)
	}
}
