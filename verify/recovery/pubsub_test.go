package recovery

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/parley-go/parley/pubsub"
)

const (
	topic = "orders"
	group = "billing"
)

// publish blocks for a subscriber that writes each message to node a.
func publish(n *node) call {
	t := n.listen()
	bus := must(pubsub.NewBus[int](pubsub.BusConfig{}))
	subscription := must(bus.Subscribe(topic, pubsub.SubscribeConfig{Buffer: 4, Overflow: pubsub.Block}))
	go func() {
		for range subscription.Messages(n.machine.Context()) {
			_ = callEcho(n.machine.Context(), t, "a") // the subscriber drops what it cannot write
		}
	}()
	return func(ctx context.Context, number int) error { return errorOf(bus.Publish(ctx, topic, number)) }
}

type brokerCall func(*node, pubsub.Broker) call

func serveLog(n *node) *pubsub.Log {
	log := closeAtStop(n, must(pubsub.OpenLog("/queue", pubsub.LogConfig{Machine: n.machine, Logger: quiet})))
	n.stops = append(n.stops, must(pubsub.Serve(n.listen(), log)))
	return log
}

func connectLog(n *node) *pubsub.Client { return closeAtStop(n, must(pubsub.Connect(n.listen(), "a"))) }

func logServer(n *node) call {
	serveLog(n)
	return nil
}

func onLog(newCall brokerCall) program {
	return func(n *node) call { return newCall(n, serveLog(n)) }
}

func onLogClient(newCall brokerCall) program {
	return func(n *node) call { return newCall(n, connectLog(n)) }
}

func appendOrder(_ *node, b pubsub.Broker) call {
	return func(ctx context.Context, number int) error {
		return errorOf(b.Append(ctx, topic, "", order, pubsub.ID(manyKeys(number))))
	}
}

// read appends a message, and reads it back.
func read(_ *node, b pubsub.Broker) call {
	return func(ctx context.Context, _ int) error {
		offset, err := b.Append(ctx, topic, "", order)
		if err != nil {
			return err
		}
		for _, err := range b.Read(ctx, topic, offset) {
			return err
		}
		return errors.New("the message is missing")
	}
}

func follow(n *node, b pubsub.Broker) call {
	return roundTrip(n, b, func(ctx context.Context, received func(pubsub.Message)) error {
		for m, err := range b.Follow(ctx, topic, pubsub.Oldest) {
			if err != nil {
				return err
			}
			received(m)
		}
		return nil
	})
}

func consume(n *node, b pubsub.Broker) call {
	return roundTrip(n, b, func(ctx context.Context, received func(pubsub.Message)) error {
		return b.Consume(ctx, topic, pubsub.Group{Name: group, Concurrent: 32}, func(_ context.Context, m pubsub.Message) error {
			received(m)
			return nil
		})
	})
}

// A receiver passes on the messages of the topic until ctx ends.
type receiver func(ctx context.Context, received func(pubsub.Message)) error

// roundTrip starts a receiver once. Each call appends a message, and waits until the receiver has it.
func roundTrip(n *node, b pubsub.Broker, receive receiver) call {
	var messages receipts
	receiving, ended := context.WithCancelCause(n.machine.Context())
	go func() { ended(receive(receiving, messages.add)) }()
	return func(ctx context.Context, number int) error {
		key := manyKeys(number)
		if _, err := b.Append(ctx, topic, key, order); err != nil {
			return err
		}
		select {
		case <-messages.of(key):
			return nil
		case <-receiving.Done():
			return fmt.Errorf("the receiver has ended: %w", context.Cause(receiving))
		case <-ctx.Done():
			return fmt.Errorf("the message has not arrived: %w", ctx.Err())
		}
	}
}

// receipts say which keys have arrived. They are safe for concurrent use.
type receipts struct {
	mu   sync.Mutex
	keys map[string]chan struct{}
}

// of returns a channel that has a value once the key has arrived.
func (r *receipts) of(key string) chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.keys == nil {
		r.keys = map[string]chan struct{}{}
	}
	if r.keys[key] == nil {
		r.keys[key] = make(chan struct{}, 1)
	}
	return r.keys[key]
}

func (r *receipts) add(m pubsub.Message) {
	select {
	case r.of(m.Key) <- struct{}{}:
	default: // a second delivery
	}
}

// groupServer serves a Log, and runs a consumer so that the group exists.
func groupServer(n *node) call { return consume(n, serveLog(n)) }

// administer moves a group, and asks for its status.
func administer(n *node) call {
	c := connectLog(n)
	return func(ctx context.Context, _ int) error {
		if err := c.MoveGroup(ctx, topic, group, pubsub.Oldest); err != nil {
			return err
		}
		return errorOf(c.Status(ctx, topic, group))
	}
}
