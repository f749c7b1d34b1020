package jetstream

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/internal/consumer"
	"github.com/parley-go/parley/retry"
)

// The messages with which a consumer answers a delivery.
const (
	ackDone       = "+ACK"
	ackRenew      = "+WPI"
	ackRetryAfter = `-NAK {"delay":%d}` // a restart of the server forgets a -NAK without a delay
)

// maxRetryDelay keeps the time of a retry within the range of the server's timestamps.
const maxRetryDelay = 100 * 365 * 24 * time.Hour

// A delivery is a leased message. It holds a slot of its consumer until its handler returns.
type delivery struct {
	*partitionConsumer
	record     record
	number     int
	ackSubject string
	leased     time.Time // when the last confirmed request for the lease was sent
	wasDead    bool      // the record is a redelivered dead letter
	hasNext    bool      // the partition has more messages
}

// expiry is when the consumer gives up the lease. The server waits a tenth longer.
func (d *delivery) expiry() time.Time { return d.leased.Add(d.config.Lease * 9 / 10) }

// run handles the message, and returns when the result is stored or the lease is lost. It
// returns how long the partition is expected to have no message.
func (d *delivery) run(ctx context.Context) (idle time.Duration) {
	handlerCtx, cancel := context.WithCancelCause(d.handlerCtx)
	defer cancel(nil)
	if time.Now().After(d.expiry()) { // the message arrived too late
		cancel(pubsub.ErrLeaseLost)
	}
	results := make(chan error, 1)
	d.running.Go(func() { d.callHandler(handlerCtx, results) })
	returned, result := d.renewUntilResult(results, func() { cancel(pubsub.ErrLeaseLost) })
	if !returned {
		cancel(pubsub.ErrLeaseLost)
		d.logFailure(context.Cause(handlerCtx))
		return d.config.Lease / 10
	}

	idle, err := d.storeResult(ctx, result)
	if err != nil {
		d.logFailure(fmt.Errorf("storing the result: %w", err))
	}
	if errors.Is(err, nats.ErrPermissionViolation) { // every later result would be lost too
		d.fail(err)
	}
	return idle
}

func (d *delivery) logFailure(err error) {
	m, _ := d.record.decode(d.topic) // callHandler reports the error
	d.config.Logger.Warn("jetstream: delivery failed", "offset", m.Offset, "delivery", d.number, "error", err)
}

// callHandler sends one result and frees the slot, also if the handler panics.
func (d *delivery) callHandler(ctx context.Context, results chan<- error) {
	result := errors.New("the handler called runtime.Goexit")
	defer func() {
		if value := recover(); value != nil {
			result = fmt.Errorf("panic: %v\n%s", value, debug.Stack())
		}
		<-d.slots
		results <- result
	}()
	switch m, err := d.record.decode(d.topic); {
	case err != nil:
		result = retry.Permanent(err)
	case d.number > d.config.MaxDeliveries:
		result = pubsub.ErrLeaseLost
	case ctx.Err() != nil:
		result = context.Cause(ctx)
	default:
		m.Delivery = d.number
		result = consumer.SafeError(d.handle(ctx, m.Message))
	}
}

// renewUntilResult renews the lease until the handler returns or the lease ends. After
// Group.MaxRun it calls cancelHandler and stops renewing.
func (d *delivery) renewUntilResult(results <-chan error, cancelHandler func()) (returned bool, result error) {
	start := time.Now()
	defer time.AfterFunc(d.config.MaxRun, cancelHandler).Stop()
	// A timer ends the handler's context, because a broken connection can block a request.
	expired := time.AfterFunc(time.Until(d.expiry()), cancelHandler)
	defer expired.Stop()
	for time.Now().Before(d.expiry()) {
		select {
		case result := <-results:
			return true, result
		case <-time.After(min(d.config.Lease/4, time.Until(d.expiry()))):
		}
		if sent := time.Now(); sent.Sub(start) < d.config.MaxRun {
			// A limit below the lease leaves time for another attempt if the reply is lost.
			ctx, cancel := context.WithTimeout(d.requestCtx, min(d.config.Lease/3, time.Until(d.expiry())))
			if d.sendAck(ctx, ackRenew) == nil && expired.Stop() {
				d.leased = sent
				expired.Reset(time.Until(d.expiry()))
			}
			cancel()
		}
	}
	return false, nil
}

func (d *delivery) sendAck(ctx context.Context, ack string) error {
	return d.broker.request(ctx, &nats.Msg{Subject: d.ackSubject, Data: []byte(ack)}, nil)
}

// storeResult schedules a retry or settles the message. It tries to settle until the lease
// ends, but only once more after ctx has ended.
func (d *delivery) storeResult(ctx context.Context, result error) (idle time.Duration, err error) {
	lease, cancel := context.WithDeadlineCause(d.requestCtx, d.expiry(), pubsub.ErrLeaseLost)
	defer cancel()
	defer addCause(lease, &err)
	if result != nil {
		d.logFailure(result)
		if delay, again := d.config.RetryDelay(d.number, result); again {
			if ctx.Err() != nil {
				delay = 0
			}
			// The server would apply a repeated request to the next delivery, so send only one.
			return delay, d.sendAck(lease, fmt.Sprintf(ackRetryAfter, min(delay, maxRetryDelay)))
		}
	}
	if !d.hasNext {
		idle = d.broker.config.PollInterval
	}
	for pause := minPause; ; pause = min(2*pause, d.broker.config.PollInterval) {
		if err := d.settle(lease, result); !errors.Is(err, ErrUnavailable) || ctx.Err() != nil {
			return idle, err
		}
		d.broker.sleep(ctx, pause, nil)
	}
}

// settle ends the deliveries of the message, with a dead letter if failure is not nil. It is
// safe to repeat.
func (d *delivery) settle(ctx context.Context, failure error) error {
	letter, _ := d.record.decode(d.topic) // a corrupt message keeps what can be read
	if failure != nil {
		letter.Delivery, letter.Reason = min(d.number, d.config.MaxDeliveries), failure.Error()
		var previous uint64
		if d.wasDead {
			previous = d.record.sequence
		}
		err := d.storeRecord(ctx, dead, letter, previous)
		if errors.Is(err, errUnexpected) {
			err = d.checkReplaced(ctx, letter.Offset, previous)
		}
		if err != nil {
			return err
		}
	}
	if err := d.sendAck(ctx, ackDone); err != nil || !d.wasDead {
		return err
	}
	return ignore(pubsub.ErrNotFound, d.purge(ctx, letter.Offset, d.record.sequence))
}
