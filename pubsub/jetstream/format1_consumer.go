package jetstream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/parley-go/parley/internal/wait"
	"github.com/parley-go/parley/pubsub"
)

// minPullExpiry is how long the server keeps a request for a message, at least. A request
// with no_wait would get no reply while another consumer has the partition's message.
const minPullExpiry = 2 * time.Millisecond

// nextPullExpiry returns the expiry of the next pull request, given the expiry and the
// duration of the previous one. A request also expires while the server loads a large
// message, so a late reply extends the next one.
func nextPullExpiry(expiry, elapsed time.Duration) time.Duration {
	return minPullExpiry + 2*max(elapsed-expiry, 0)
}

// A partitionConsumer is one call of Consume. It has a goroutine for each partition, which asks
// for a message only while it holds a slot. So no leased message waits for a free handler.
type partitionConsumer struct {
	*storedGroup
	config      pubsub.Group
	handle      pubsub.Handler
	handlerCtx  context.Context // outlives the context of Consume by Group.Grace
	requestCtx  context.Context // outlives the context of Consume, and ends when fail is called
	fail        context.CancelCauseFunc
	slots       chan struct{}   // one element for each running request or handler
	wake        []chan struct{} // by partition
	running     sync.WaitGroup
	unavailable atomic.Bool
}

// consumePartitions is Consume for format 1. If it may upgrade the group, it returns nil when the
// consumers of release 2 have gone and its handlers have returned.
func (g *storedGroup) consumePartitions(ctx context.Context, config pubsub.Group, handle pubsub.Handler, mayUpgrade bool) error {
	if config.Fair {
		return fmt.Errorf("%w: Group.Fair needs an upgrade of group %q, which keeps the format of v0.2.0 because of "+
			"Config.DisableGroupUpgrade, an old consumer or a missing permission", pubsub.ErrNewerFormat, g.name)
	}
	b := g.broker
	if err := g.openPartitions(ctx, config.Lease); err != nil {
		return err
	}
	active, stop := context.WithCancelCause(ctx)
	requestCtx, cancelRequests := context.WithCancelCause(context.WithoutCancel(ctx))
	handlerCtx, cancelHandlers := context.WithCancelCause(requestCtx)
	defer cancelHandlers(nil)
	c := &partitionConsumer{
		storedGroup: g, config: config, handle: handle, slots: make(chan struct{}, config.Concurrent),
		handlerCtx: handlerCtx, requestCtx: requestCtx, fail: func(err error) { stop(err); cancelRequests(err) },
	}
	defer c.fail(nil)
	defer context.AfterFunc(b.openCtx, func() { c.fail(pubsub.ErrClosed) })()
	defer context.AfterFunc(ctx, func() {
		b.sleep(handlerCtx, config.Grace, nil)
		cancelHandlers(context.Cause(ctx))
	})()

	for range g.partitions() {
		c.wake = append(c.wake, make(chan struct{}, 1))
	}
	subjects := map[string]nats.MsgHandler{b.subject("wake", "topic", g.topic, "*"): c.handleTopicEvent}
	events := []string{"*"}
	if mayUpgrade {
		events = []string{eventDeleted, eventLeft, probePartitioned}
	}
	for _, event := range events {
		subjects[g.wakeSubject(event)] = c.handleGroupEvent
	}
	for subject, handle := range subjects {
		sub, err := b.conn.Subscribe(subject, handle)
		if err != nil {
			return err
		}
		defer unsubscribe(sub)
	}
	for i, p := range g.partitions() {
		c.running.Go(func() { c.consumePartition(active, p, c.wake[i]) })
	}
	if mayUpgrade {
		g.waitForOldConsumers(active)
		stop(nil)
	}
	c.running.Wait()
	c.announce(eventLeft)
	return cmp.Or(b.checkRunning(ctx), context.Cause(requestCtx))
}

func (c *partitionConsumer) handleTopicEvent(m *nats.Msg) {
	if i, err := strconv.Atoi(lastToken(m.Subject)); err == nil && i >= 0 && i < len(c.wake) {
		wait.Wake(c.wake[i])
	}
}

func (c *partitionConsumer) handleGroupEvent(m *nats.Msg) {
	switch lastToken(m.Subject) {
	case eventDeleted:
		c.fail(fmt.Errorf("%w: group %q of topic %q was deleted", pubsub.ErrNotFound, c.config.Name, c.topic))
	case eventLeft:
		for _, wake := range c.wake {
			wait.Wake(wake)
		}
	default: // the offset of a redelivered message
		wait.Wake(c.wake[len(c.wake)-1])
	}
}

// logAvailability logs the first of a series of ErrUnavailable.
func (c *partitionConsumer) logAvailability(err error) {
	if unavailable := errors.Is(err, ErrUnavailable); !c.unavailable.Swap(unavailable) && unavailable {
		c.config.Logger.Warn("jetstream: the server is unavailable", "error", err)
	}
}

func (c *partitionConsumer) consumePartition(ctx context.Context, p partition, wake chan struct{}) {
	// The first pauses after an event are short, because a request can expire in a busy
	// server although a message is waiting.
	pause, expiry, wasMissing := minPause, minPullExpiry, false
	for ctx.Err() == nil {
		select {
		case c.slots <- struct{}{}:
		case <-ctx.Done():
			return
		}
		start := time.Now()
		d, err := c.pull(ctx, p, expiry)
		if err == nil {
			expiry = min(nextPullExpiry(expiry, time.Since(start)), c.config.Lease/2, c.broker.config.Timeout/2)
		}
		c.logAvailability(err)
		// A server that shuts down can report a consumer as missing, so ask twice.
		missing := errors.Is(err, pubsub.ErrNotFound) || errors.Is(err, errRefused)
		temporary := errors.Is(err, ErrUnavailable) || missing && !wasMissing
		if err != nil && !temporary && ctx.Err() == nil {
			c.fail(err)
		}
		wasMissing = missing
		if d != nil {
			pause = minPause
			c.broker.sleep(ctx, min(d.run(ctx), c.broker.config.PollInterval), wake)
			continue
		}
		<-c.slots
		if err != nil {
			c.broker.sleep(ctx, c.broker.config.PollInterval, nil)
		} else if c.broker.sleep(ctx, pause, wake) {
			pause = minPause
		} else {
			pause = min(4*pause, c.broker.config.PollInterval)
		}
	}
}

// pull leases the next message of a partition. It returns nil if none is available.
func (c *partitionConsumer) pull(ctx context.Context, p partition, expiry time.Duration) (*delivery, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	// The request continues when ctx ends, because its message would otherwise stay leased.
	start := time.Now()
	lease, cancel := context.WithTimeout(c.requestCtx, c.config.Lease)
	defer cancel()
	m, err := c.requestNext(lease, p, expiry)
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("%w: no reply within Group.Lease", ErrUnavailable)
	}
	if err != nil {
		_, infoErr := c.broker.partitionInfo(ctx, p) // the group may be deleted
		return nil, cmp.Or(infoErr, err)
	}
	if m.Reply == "" { // a status of the server
		return nil, nil
	}
	meta, err := m.Metadata()
	if err != nil {
		return nil, fmt.Errorf("jetstream: message of consumer %s: %w", p.path(), err)
	}
	return &delivery{
		partitionConsumer: c, record: record{meta.Sequence.Stream, meta.Timestamp, m.Subject, m.Header, m.Data},
		number: int(meta.NumDelivered), ackSubject: m.Reply, leased: start,
		wasDead: p.stream == c.stream, hasNext: meta.NumPending > 0,
	}, nil
}

// requestNext needs a subscription of its own, because the reply has the subject of the message.
func (c *partitionConsumer) requestNext(ctx context.Context, p partition, expiry time.Duration) (*nats.Msg, error) {
	b, done := c.broker, make(chan struct{})
	request := &nats.Msg{
		Subject: b.config.APIPrefix + ".CONSUMER.MSG.NEXT." + p.path(), Reply: b.conn.NewInbox(),
		Data: fmt.Appendf(nil, `{"batch":1,"expires":%d}`, expiry),
	}
	var reply *nats.Msg
	sub, err := b.conn.Subscribe(request.Reply, func(m *nats.Msg) {
		if reply == nil {
			reply = m
			close(done)
		}
	})
	if err != nil {
		return nil, err
	}
	defer unsubscribe(sub)
	if err := b.sendAndWait(ctx, b.config.Timeout, done, request); err != nil {
		return nil, err
	}
	if hasNoResponders(reply) {
		return nil, noRespondersError(request.Subject)
	}
	return reply, nil
}
