package workload

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/retry"
)

const (
	tenantBatch   = 8 // the messages of a step
	tenantRound   = 5 * tenantBatch
	tenantBacklog = 5 // the messages that a step leaves unsettled
)

// tenantKeys repeat in a topic. The small tenants come last, so that they pass the large one.
var tenantKeys = [...]string{"large/1", "large/2", "large/1", "large/3", "large/2", "large/1", "small/1", ""}

func tenantKey(offset int) string { return tenantKeys[(offset-1)%len(tenantKeys)] }

// errLong fails each first delivery. Its text fills the files of the journal.
var errLong = errors.New(strings.Repeat("x", pubsub.MaxReason))

// A tenantLogDriver tests Group.TenantSeparator. Each step appends a batch, and handles all but a few
// messages, which stay in the lines of their tenants.
//
// Each round has its own topic. Its group begins without the separator, so that the second step changes
// the version of a journal that has unsettled messages. The round ends by draining without the separator.
//
// The order of the deliveries is not fixed. So the handler appends each offset to a second topic, which
// shows after a crash whether the group has skipped a message or changed the order of a key.
type tenantLogDriver struct {
	logDriver // last is an offset in the topic of the round
	round     int

	mu      sync.Mutex
	handled map[string]int // the newest offset of each key in this round
}

func newTenantLogDriver() driver {
	return &tenantLogDriver{logDriver: logDriver{config: pubsub.LogConfig{SegmentSize: 16 << 10}}}
}

func (d *tenantLogDriver) topic() string        { return fmt.Sprint(topic, "-", d.round) }
func (d *tenantLogDriver) handledTopic() string { return fmt.Sprint("handled-", d.round) }

func (d *tenantLogDriver) beginRound(round int) {
	d.round, d.last, d.handled = round, 0, map[string]int{}
}

func (d *tenantLogDriver) check(ctx context.Context, report Report) error {
	exists := map[string]bool{}
	for _, t := range d.log.Topics() {
		if t.Damage != "" {
			return fmt.Errorf("%w: topic %s: %s", ErrWrong, t.Name, t.Damage)
		}
		exists[t.Name] = true
	}
	for d.beginRound(0); ; d.beginRound(d.round + 1) {
		if err := d.readRound(ctx, exists); err != nil {
			return err
		}
		settled, err := d.checkProgress(ctx)
		if err != nil {
			return err
		}
		if settled < tenantRound {
			report("messages", d.round*tenantRound+d.last)
			report("settled", d.round*tenantRound+settled)
			return nil
		}
	}
}

// readRound checks the two topics of the round.
func (d *tenantLogDriver) readRound(ctx context.Context, exists map[string]bool) error {
	if !exists[d.topic()] {
		return nil
	}
	for m, err := range d.log.Read(ctx, d.topic(), pubsub.Oldest) {
		if err != nil {
			return err
		}
		if d.last++; int(m.Offset) != d.last || !isTenantMessage(m) {
			return fmt.Errorf("%w: message %d of %s", ErrWrong, d.last, d.topic())
		}
	}
	if !exists[d.handledTopic()] {
		return nil
	}
	for m, err := range d.log.Read(ctx, d.handledTopic(), pubsub.Oldest) {
		if err != nil {
			return err
		}
		offset, err := strconv.Atoi(string(m.Value))
		if err != nil || offset < 1 || offset > d.last {
			return fmt.Errorf("%w: %s has %q, but the newest message is %d", ErrWrong, d.handledTopic(), m.Value, d.last)
		}
		if err := d.noteHandled(offset); err != nil {
			return err
		}
	}
	return nil
}

func isTenantMessage(m pubsub.Message) bool {
	return m.Key == tenantKey(int(m.Offset)) && bytes.Equal(m.Value, value(int(m.Offset)))
}

// orderKey is the key of a message. Messages without a key have no order, so each gets one of its own.
func orderKey(offset int) string {
	if key := tenantKey(offset); key != "" {
		return key
	}
	return strconv.Itoa(offset)
}

// noteHandled allows the next message of a key, and a repeat of its newest one.
func (d *tenantLogDriver) noteHandled(offset int) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	key := orderKey(offset)
	newest := d.handled[key]
	next := newest + 1
	for next < offset && orderKey(next) != key {
		next++
	}
	if offset != newest && offset != next {
		return fmt.Errorf("%w: key %s of %s got message %d after %d", ErrWrong, key, d.topic(), offset, newest)
	}
	d.handled[key] = offset
	return nil
}

// checkProgress checks that the group has settled only handled messages, and returns their number.
func (d *tenantLogDriver) checkProgress(ctx context.Context) (settled int, err error) {
	status, err := d.log.Status(ctx, d.topic(), group)
	if errors.Is(err, pubsub.ErrNotFound) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	var unhandled []int
	for offset := 1; offset <= d.last; offset++ {
		if d.handled[orderKey(offset)] < offset {
			unhandled = append(unhandled, offset)
		}
	}
	if status.Dropped+status.DeadLetters > 0 || status.Unsettled() < len(unhandled) || len(unhandled) > 0 && int(status.Oldest) > unhandled[0] {
		return 0, fmt.Errorf("%w: the messages %v of %s were not handled, but the group has the status %+v", ErrWrong, unhandled, d.topic(), status)
	}
	return d.last - status.Unsettled(), nil
}

func (d *tenantLogDriver) step(ctx context.Context, report Report) error {
	if d.last == tenantRound {
		if err := d.handleAllBut(ctx, 0, "", report); err != nil {
			return err
		}
		d.beginRound(d.round + 1)
	}
	batch := make([]pubsub.Record, tenantBatch-d.last%tenantBatch) // a crash can leave a part of a batch
	for i := range batch {
		d.last++
		batch[i] = pubsub.Record{Key: tenantKey(d.last), Value: value(d.last)}
	}
	if _, err := d.log.AppendBatch(ctx, d.topic(), batch); err != nil {
		return err
	}
	report("messages", d.round*tenantRound+d.last)
	if d.last == tenantBatch {
		return d.handleAllBut(ctx, tenantBacklog, "", report)
	}
	return d.handleAllBut(ctx, tenantBacklog, "/", report)
}

// handleAllBut runs a consumer until at most so many messages are unsettled.
func (d *tenantLogDriver) handleAllBut(ctx context.Context, left int, separator string, report Report) error {
	for {
		settled, err := d.checkProgress(ctx)
		if err != nil {
			return err
		}
		report("settled", d.round*tenantRound+settled)
		if d.last-settled <= left {
			return nil
		}
		if err := d.handle(ctx, d.last-settled-left, separator); err != nil {
			return err
		}
	}
}

// handle runs a consumer until at least so many deliveries have succeeded.
func (d *tenantLogDriver) handle(ctx context.Context, count int, separator string) error {
	config := pubsub.Group{
		Name: group, Concurrent: 2, TenantSeparator: separator, Logger: slog.New(slog.DiscardHandler),
		MaxDeliveries: math.MaxInt, Backoff: retry.Constant(time.Millisecond), Grace: time.Minute,
	}
	consuming, stop := context.WithCancel(ctx)
	defer stop()
	var failure error
	err := d.log.Consume(consuming, d.topic(), config, func(_ context.Context, m pubsub.Message) error {
		if m.Delivery == 1 {
			return errLong
		}
		err := d.record(ctx, m)
		d.mu.Lock()
		defer d.mu.Unlock()
		failure = errors.Join(failure, err)
		if count--; count <= 0 || err != nil {
			stop()
		}
		return err
	})
	if errors.Is(err, context.Canceled) {
		err = nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return errors.Join(failure, err)
}

// record checks a delivery, and stores its offset.
func (d *tenantLogDriver) record(ctx context.Context, m pubsub.Message) error {
	if !isTenantMessage(m) {
		return fmt.Errorf("%w: the handler got other bytes than message %d of %s", ErrWrong, m.Offset, d.topic())
	}
	if err := d.noteHandled(int(m.Offset)); err != nil {
		return err
	}
	_, err := d.log.Append(ctx, d.handledTopic(), "", []byte(strconv.Itoa(int(m.Offset))))
	return err
}
