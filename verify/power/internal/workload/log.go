package workload

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/parley-go/parley/pubsub"
)

const (
	topic = "orders"
	group = "billing"
)

// These intervals count messages.
const (
	consumeEvery    = 4
	deadLetterEvery = 5
	deleteEvery     = 9
)

// A logDriver appends a message in each step. In some steps, a group consumes all messages, or another
// topic is created and deleted.
type logDriver struct {
	config pubsub.LogConfig
	log    *pubsub.Log
	last   int // the offset of the newest message
}

func (d *logDriver) open(dir string, opened *closers) (err error) {
	if d.log, err = pubsub.OpenLog(dir, d.config); err != nil {
		return err
	}
	opened.add(d.log)
	return nil
}

func (d *logDriver) check(ctx context.Context, report Report) error {
	if err := d.checkMessages(ctx); err != nil {
		return err
	}
	report("messages", d.last)
	if err := d.checkGroup(ctx, report); err != nil {
		return err
	}
	var topics []string
	for _, t := range d.log.Topics() {
		if t.Damage != "" {
			return fmt.Errorf("%w: topic %s: %s", ErrWrong, t.Name, t.Damage)
		}
		topics = append(topics, t.Name)
	}
	for offset := deleteEvery; offset <= d.last; offset += deleteEvery {
		if name := deletedTopic(offset); !slices.Contains(topics, name) {
			report(name, 1)
		}
	}
	return nil
}

// checkMessages begins at any offset, because retention deletes the oldest messages.
func (d *logDriver) checkMessages(ctx context.Context) error {
	for m, err := range d.log.Read(ctx, topic, pubsub.Oldest) {
		if errors.Is(err, pubsub.ErrNotFound) {
			return nil
		}
		if err != nil {
			return err
		}
		offset := int(m.Offset)
		if d.last > 0 && offset != d.last+1 {
			return fmt.Errorf("%w: message %d follows %d", ErrWrong, offset, d.last)
		}
		if !bytes.Equal(m.Value, value(offset)) {
			return fmt.Errorf("%w: message %d", ErrWrong, offset)
		}
		d.last = offset
	}
	return nil
}

func (d *logDriver) checkGroup(ctx context.Context, report Report) error {
	status, err := d.log.Status(ctx, topic, group)
	if errors.Is(err, pubsub.ErrNotFound) {
		report("settled", 0)
		return nil
	}
	if err != nil {
		return err
	}
	if status.Dropped > 0 {
		return fmt.Errorf("%w: the group has dropped %d messages", ErrWrong, status.Dropped)
	}
	settled := d.last
	if status.Oldest > 0 {
		settled = int(status.Oldest) - 1
	}
	if err := d.checkDeadLetters(ctx, settled); err != nil {
		return err
	}
	report("settled", settled)
	return nil
}

// checkDeadLetters allows additional ones, because a crash can use up the only delivery of a message.
func (d *logDriver) checkDeadLetters(ctx context.Context, settled int) error {
	found := map[int]bool{}
	for letter, err := range d.log.DeadLetters(ctx, topic, group) {
		if err != nil {
			return err
		}
		offset := int(letter.Offset)
		if !bytes.Equal(letter.Value, value(offset)) {
			return fmt.Errorf("%w: dead letter %d", ErrWrong, offset)
		}
		found[offset] = true
	}
	for offset := deadLetterEvery; offset <= settled; offset += deadLetterEvery {
		if !found[offset] {
			return fmt.Errorf("%w: dead letter %d is missing", ErrWrong, offset)
		}
	}
	return nil
}

func (d *logDriver) step(ctx context.Context, report Report) error {
	if (d.last+1)%consumeEvery == 0 {
		if err := d.consumeAll(ctx); err != nil {
			return err
		}
		if err := d.checkGroup(ctx, report); err != nil {
			return err
		}
	}
	d.last++
	key := strconv.Itoa(d.last % 3)
	if _, err := d.log.Append(ctx, topic, key, value(d.last)); err != nil {
		return err
	}
	report("messages", d.last)
	if d.last%deleteEvery == 0 {
		return d.createAndDeleteTopic(ctx, report)
	}
	return nil
}

func (d *logDriver) consumeAll(ctx context.Context) error {
	consuming, stop := context.WithCancel(ctx)
	defer stop()
	go func() {
		d.waitUntilSettled(consuming)
		stop()
	}()
	config := pubsub.Group{Name: group, MaxDeliveries: 1, Concurrent: 2, Grace: time.Minute}
	err := d.log.Consume(consuming, topic, config, func(_ context.Context, m pubsub.Message) error {
		if m.Offset%deadLetterEvery == 0 {
			return errors.New("this message becomes a dead letter")
		}
		return nil
	})
	if err != nil && !errors.Is(err, context.Canceled) {
		return err
	}
	return ctx.Err()
}

func (d *logDriver) waitUntilSettled(ctx context.Context) {
	for ctx.Err() == nil {
		if status, err := d.log.Status(ctx, topic, group); err == nil && status.Unsettled() == 0 {
			return
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func (d *logDriver) createAndDeleteTopic(ctx context.Context, report Report) error {
	name := deletedTopic(d.last)
	if _, err := d.log.Append(ctx, name, "", nil); err != nil {
		return err
	}
	if err := d.log.DeleteTopic(ctx, name); err != nil {
		return err
	}
	report(name, 1)
	return nil
}

// deletedTopic names the topic that is deleted after a message, and the counter that is 1 from then on.
func deletedTopic(offset int) string { return fmt.Sprint("deleted-", offset) }
