package pubsub_test

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/retry"
)

const (
	topic   = "orders"
	group   = "billing"
	callers = 64
)

// The kinds of events.
const (
	appended = "appended" // Append has returned
	handled  = "handled"  // a handler is about to settle the message
	stored   = "stored"   // the message is in the topic or the dead letters at the end
)

type event struct {
	kind   string
	offset pubsub.Offset
	key    string
	id     uint32 // the checksum of the value, which differs for each message
}

func newEvent(kind string, m pubsub.Message) event {
	return event{kind, m.Offset, m.Key, crc32.ChecksumIEEE(m.Value)}
}

// runLoad appends from 64 goroutines, each with its own key, and consumes. Each begins with
// the first of its messages that is not among the acknowledged ones, so it repeats the append that
// a kill has interrupted.
func runLoad(ctx context.Context, broker pubsub.Broker, acknowledged map[string]int, report func(event)) error {
	_, remote := broker.(*pubsub.Client)
	policy := retry.Policy{
		Attempts: math.MaxInt, MaxElapsed: timeout, Backoff: retry.Constant(10 * time.Millisecond),
		Retryable: func(err error) bool { return remote || errors.Is(err, pubsub.ErrFull) },
	}
	running, ctx := errgroup.WithContext(ctx)
	for caller := range callers {
		running.Go(func() (err error) {
			key := fmt.Sprint("caller-", caller)
			for number := acknowledged[key]; ; number++ {
				id := fmt.Sprint(key, "/", number)
				m := pubsub.Message{Key: key, Value: []byte(strings.Repeat(id, 1+(caller+7*number)%40))}
				m.Offset, err = retry.Do(ctx, policy, func(ctx context.Context) (pubsub.Offset, error) {
					return broker.Append(ctx, topic, m.Key, m.Value, pubsub.ID(id))
				})
				if err != nil {
					return err
				}
				report(newEvent(appended, m))
			}
		})
	}
	running.Go(func() error { return consume(ctx, broker, report) })
	return running.Wait()
}

func isPoison(offset pubsub.Offset) bool { return offset%101 == 0 }

// consume fails some messages once, and gives up on the poison messages.
func consume(ctx context.Context, broker pubsub.Broker, report func(event)) error {
	config := pubsub.Group{Name: group, Concurrent: callers, MaxDeliveries: math.MaxInt, Lease: 300 * time.Millisecond, Backoff: retry.Constant(time.Millisecond)}
	if _, local := broker.(*pubsub.Log); local {
		config.Lease = time.Hour // only kills end leases
	}
	return broker.Consume(ctx, topic, config, func(_ context.Context, m pubsub.Message) error {
		if m.Offset%13 == 0 && m.Delivery == 1 {
			return errors.New("try again")
		}
		report(newEvent(handled, m))
		if isPoison(m.Offset) {
			return retry.Permanent(errors.New("poison"))
		}
		return nil
	})
}
