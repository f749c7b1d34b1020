package ordinary

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/retry"
)

const (
	duplicateWindow = 10 * time.Minute // the default of LogConfig

	// lateDelivery covers the pause of a transport between dials, a second between the attempts of a
	// consumer, and a second for their round trips.
	lateDelivery = maxBackoff + 2*time.Second
)

func TestLogThroughRoutineOperations(t *testing.T) {
	forSeeds(t, 40, func(t *testing.T, w world) {
		q := &queue{
			world:  w,
			remote: oneOf(w.random, true, false),
			maxAge: oneOf(w.random, time.Hour, day, 7*day),
			group:  pubsub.Group{Name: "workers", Concurrent: 64, Backoff: retry.Constant(time.Second), Grace: oneOf(w.random, 0, 10*time.Second)},
			model:  &deliveries{t: t},
		}
		w.note("remote: %t, MaxAge %v, Grace %v, round trip %v", q.remote, q.maxAge, q.group.Grace, w.trip)
		q.startAll()
		defer q.stopAll()
		for range 12 {
			for range oneOf(w.random, 0, 1, 3) {
				q.append()
			}
			time.Sleep(oneOf(w.random, 0, ms, 100*ms, 10*time.Second))
			oneOf(w.random, q.restartConsumers, q.scaleConsumers, q.restartLog, q.fullStop)()
			time.Sleep(between(w.random, time.Second, 5*time.Minute))
			q.model.checkNoneIsLate()
			q.checkRetention()
			q.checkDuplicate()
		}
	})
}

// A queue is a Log with a group of consumers for the topic "jobs". The topic "events" has no group, so
// only MaxAge keeps its messages.
type queue struct {
	world
	remote bool // the consumers have their own processes
	maxAge time.Duration
	group  pubsub.Group

	log       *pubsub.Log
	stopLog   func()
	consumers []consumer
	started   int // consumers so far

	model    *deliveries
	events   []time.Time // when each was stored
	openedAt time.Time
	closedAt time.Time
	idStored time.Time // when the topic "ids" last stored its only id
	idOffset pubsub.Offset
}

type consumer struct{ stop func() }

func (q *queue) startLog() {
	q.note("start the log")
	machine := q.Join("log")
	network := listen(machine)
	q.log = must(pubsub.OpenLog("/data", pubsub.LogConfig{Machine: machine, MaxAge: q.maxAge, SegmentSize: 4096}))
	stopServing := must(pubsub.Serve(network, q.log))
	q.openedAt = time.Now()
	q.model.resume()
	q.stopLog = func() {
		q.note("stop the log")
		stopServing()
		closeAll(q.T(), q.log, network, machine)
		q.closedAt = time.Now()
	}
}

func (q *queue) startConsumer() {
	q.note("start a consumer")
	q.started++
	var broker pubsub.Broker = q.log
	disconnect := func() {}
	if q.remote {
		machine := q.Join(fmt.Sprint("worker", q.started))
		network := listen(machine)
		client := must(pubsub.Connect(network, "log"))
		broker = client
		disconnect = func() { closeAll(q.T(), client, network, machine) }
	}
	ctx, cancel := context.WithCancel(q.T().Context())
	var running sync.WaitGroup
	running.Go(func() {
		err := broker.Consume(ctx, "jobs", q.group, q.model.handle)
		assert.Error(q.T(), ctx.Err(), "Consume has ended: %v", err)
	})
	q.consumers = append(q.consumers, consumer{stop: func() {
		cancel()
		running.Wait()
		disconnect()
	}})
}

func (q *queue) stopOldestConsumer() {
	q.note("stop a consumer")
	q.consumers[0].stop()
	q.consumers = q.consumers[1:]
}

func (q *queue) startAll() {
	q.startLog()
	q.startConsumer()
	time.Sleep(time.Second) // Retention keeps messages only for a group that exists.
}

func (q *queue) stopAll() {
	for len(q.consumers) > 0 {
		q.stopOldestConsumer()
	}
	q.stopLog()
}

func (q *queue) restartConsumers() {
	for range len(q.consumers) {
		q.startConsumer()
		q.stopOldestConsumer()
	}
}

func (q *queue) scaleConsumers() {
	want := 1 + q.random.IntN(3)
	for len(q.consumers) < want {
		q.startConsumer()
	}
	for len(q.consumers) > want {
		q.stopOldestConsumer()
	}
}

// restartLog is so quick that remote consumers keep their leases.
func (q *queue) restartLog() {
	if !q.remote {
		q.stopAll()
		q.startAll()
		return
	}
	stoppedServing := time.Now()
	q.stopLog()
	time.Sleep(oneOf(q.random, 0, time.Second, 3*time.Second))
	q.startLog()
	q.model.reportFailuresSince(stoppedServing.Add(-q.trip))
	time.Sleep(lateDelivery) // until the consumers have connected again
}

func (q *queue) fullStop() {
	q.stopAll()
	time.Sleep(oneOf(q.random, 10*time.Second, 5*time.Minute, 10*time.Hour, 3*day, 30*day))
	q.startAll()
}

func (q *queue) append() {
	due := time.Now().Add(oneOf(q.random, 0, 0, 0, 20*time.Second, 2*time.Hour, 20*day))
	key := q.model.add(&job{
		due:      due,
		work:     oneOf(q.random, ms, 300*ms, 3*time.Second),
		failures: oneOf(q.random, 0, 0, 2),
		backoff:  oneOf(q.random, 5*time.Second, time.Hour, day),
	})
	_, err := q.log.Append(q.T().Context(), "jobs", key, nil, pubsub.DeliverAt(due))
	require.NoError(q.T(), err)
	_, err = q.log.Append(q.T().Context(), "events", "", nil)
	require.NoError(q.T(), err)
	q.events = append(q.events, time.Now())
}

// checkRetention allows the 1.5 times MaxAge of LogConfig. In the first minute of a run, retention need
// only have deleted what was too old at the end of the previous run.
func (q *queue) checkRetention() {
	checkedAt := time.Now()
	if time.Since(q.openedAt) <= time.Minute {
		checkedAt = q.closedAt
	}
	deleted := len(q.events)
	for m, err := range q.log.Read(q.T().Context(), "events", pubsub.Oldest) {
		require.NoError(q.T(), err)
		require.LessOrEqual(q.T(), checkedAt.Sub(m.Time), q.maxAge*3/2, "the age of a kept message")
		deleted--
	}
	for _, stored := range q.events[:deleted] {
		require.GreaterOrEqual(q.T(), time.Since(stored), q.maxAge, "the age of a deleted message")
	}
}

// checkDuplicate repeats an id, which must be stored again if and only if its window has passed.
func (q *queue) checkDuplicate() {
	offset, err := q.log.Append(q.T().Context(), "ids", "", nil, pubsub.ID("id"))
	require.NoError(q.T(), err)
	if time.Since(q.idStored) > duplicateWindow {
		q.idStored = time.Now()
		q.idOffset++
	}
	require.Equal(q.T(), q.idOffset, offset, "the offset of a repeated id")
}

// A job is a message whose handler fails some times, and then succeeds.
type job struct {
	work, backoff    time.Duration
	failures, failed int
	due, failedAt    time.Time
	dueAtLog         time.Time // later than due if the log was down at the failure
	running, settled bool
}

// deliveries is the model of a group. Each job is delivered when it is due, until it is settled.
type deliveries struct {
	t         *testing.T
	mu        sync.Mutex
	jobs      []*job
	resumedAt time.Time // the end of the latest downtime
}

func (d *deliveries) add(j *job) (key string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.jobs = append(d.jobs, j)
	return strconv.Itoa(len(d.jobs) - 1)
}

func (d *deliveries) resume() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.resumedAt = time.Now()
}

// reportFailuresSince restarts their backoff, which counts from when the log learns of a failure.
func (d *deliveries) reportFailuresSince(down time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, j := range d.jobs {
		if j.failedAt.After(down) {
			j.dueAtLog = time.Now().Add(j.backoff)
		}
	}
}

func (d *deliveries) handle(ctx context.Context, m pubsub.Message) error {
	j := d.begin(m)
	err := sleep(ctx, j.work)
	d.mu.Lock()
	defer d.mu.Unlock()
	j.running = false
	switch {
	case err != nil: // A consumer that stops returns the message, and the delivery does not count.
		assert.NotErrorIs(d.t, context.Cause(ctx), pubsub.ErrLeaseLost)
		j.due = time.Now()
		return err
	case j.failed < j.failures:
		j.failed++
		j.failedAt = time.Now()
		j.due = time.Now().Add(j.backoff)
		return retry.After(errors.New("not yet"), j.backoff)
	}
	j.settled = true
	return nil
}

func (d *deliveries) begin(m pubsub.Message) *job {
	d.mu.Lock()
	defer d.mu.Unlock()
	j := d.jobs[must(strconv.Atoi(m.Key))]
	assert.False(d.t, j.running || j.settled, "job %s is repeated", m.Key)
	assert.Equal(d.t, j.failed+1, m.Delivery, "Delivery of job %s", m.Key)
	assert.False(d.t, time.Now().Before(j.due), "job %s is %v early", m.Key, time.Until(j.due))
	assert.LessOrEqual(d.t, d.delay(j), lateDelivery, "the delay of job %s", m.Key)
	j.running = true
	return j
}

func (d *deliveries) checkNoneIsLate() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for key, j := range d.jobs {
		if !j.running && !j.settled {
			assert.LessOrEqual(d.t, d.delay(j), lateDelivery, "the wait of job %d", key)
		}
	}
}

func (d *deliveries) delay(j *job) time.Duration {
	return min(time.Since(j.due), time.Since(j.dueAtLog), time.Since(d.resumedAt))
}
