package pubsubtest

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"reflect"
	"sync"
	"testing"
	"time"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/retry"
)

const (
	topic     = "orders.eu"
	groupName = "billing.v1"

	timeout = 2 * time.Minute       // of a whole test
	moment  = 50 * time.Millisecond // how long a test watches for an event that must not happen
)

var errHandler = errors.New("card declined")

// newGroup returns a group that retries soon, and whose leases last longer than a test.
func newGroup(concurrent int) pubsub.Group {
	return pubsub.Group{
		Name: groupName, Concurrent: concurrent, Lease: time.Hour,
		Backoff: retry.Constant(time.Millisecond),
	}
}

// A fixture is one test with its broker.
type fixture struct {
	*testing.T
	ctx         context.Context
	config      Config
	dir         string
	broker      pubsub.Broker
	closeBroker func() error
}

func newFixture(t *testing.T, config Config) *fixture {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	t.Cleanup(cancel)
	f := &fixture{T: t, ctx: ctx, config: config, dir: t.TempDir()}
	f.open()
	return f
}

func (f *fixture) open() {
	broker, closeBroker := f.config.Open(f.T, f.dir)
	closeOnce := sync.OnceValue(closeBroker)
	f.broker, f.closeBroker = broker, closeOnce
	f.Cleanup(func() { f.must(closeOnce()) })
}

func (f *fixture) restart() {
	f.Helper()
	f.must(f.closeBroker())
	f.open()
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) wantError(what string, got, want error) {
	f.Helper()
	if !errors.Is(got, want) {
		f.Errorf("%s: got error %v, want %v", what, got, want)
	}
}

func equal[T any](f *fixture, what string, got, want T) {
	f.Helper()
	if !reflect.DeepEqual(got, want) {
		f.Errorf("%s: got %.500s, want %.500s", what, fmt.Sprint(got), fmt.Sprint(want))
	}
}

func receive[T any](f *fixture, what string, c <-chan T) (value T) {
	f.Helper()
	select {
	case value = <-c:
	case <-f.ctx.Done():
		f.Fatalf("waited %v for %s", timeout, what)
	}
	return value
}

// append appends one message for each key.
func (f *fixture) append(keys ...string) {
	f.Helper()
	for _, key := range keys {
		_, err := f.broker.Append(f.ctx, topic, key, []byte("value"))
		f.must(err)
	}
}

// distinctKeys returns n different keys.
func distinctKeys(n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprint("key-", i))
	}
	return keys
}

func collect[T any](f *fixture, values iter.Seq2[T, error]) (all []T) {
	f.Helper()
	for value, err := range values {
		f.must(err)
		all = append(all, value)
	}
	return all
}

// lastError runs an iterator to its end.
func lastError[T any](values iter.Seq2[T, error]) (last error) {
	for _, err := range values {
		if last != nil {
			return errors.New("the iterator continues after an error")
		}
		last = err
	}
	return last
}

func (f *fixture) read(from pubsub.Position) []pubsub.Message {
	f.Helper()
	return collect(f, f.broker.Read(f.ctx, topic, from))
}

func (f *fixture) wantOffsets(from pubsub.Position, want ...pubsub.Offset) {
	f.Helper()
	var got []pubsub.Offset
	for _, m := range f.read(from) {
		got = append(got, m.Offset)
	}
	equal(f, fmt.Sprint("offsets from ", from), got, want)
}

// waitForStatus waits until the group exists and ok accepts its status.
func (f *fixture) waitForStatus(ok func(pubsub.Status) bool) pubsub.Status {
	f.Helper()
	var last pubsub.Status
	for pause := time.Millisecond; ; pause = min(2*pause, 4*moment) {
		status, err := f.broker.Status(f.ctx, topic, groupName)
		if err == nil && ok(status) {
			return status
		}
		if f.ctx.Err() != nil || err != nil && !errors.Is(err, pubsub.ErrNotFound) {
			f.Fatalf("waiting for another status than %+v: %v", last, err)
		}
		last = status
		time.Sleep(pause)
	}
}

func (f *fixture) waitUntilSettled() pubsub.Status {
	f.Helper()
	return f.waitForStatus(func(s pubsub.Status) bool { return s.Unsettled() == 0 })
}

// deadLetters waits until all messages are settled, and returns the n dead letters.
func (f *fixture) deadLetters(n int) []pubsub.DeadLetter {
	f.Helper()
	f.waitForStatus(func(s pubsub.Status) bool { return s.Unsettled() == 0 && s.DeadLetters == n })
	letters := collect(f, f.broker.DeadLetters(f.ctx, topic, groupName))
	if len(letters) != n {
		f.Fatalf("got %d dead letters, want %d", len(letters), n)
	}
	return letters
}

// A consumer is a running call of Consume.
type consumer struct {
	f          *fixture
	cancel     context.CancelFunc
	result     chan error
	deliveries chan delivery
}

// A delivery is a running handler. It ignores its context, and returns what the test sends
// to result.
type delivery struct {
	pubsub.Message
	ctx    context.Context
	result chan error
}

type contextKey struct{}

// consume starts a consumer. If handle is nil, the test gets the deliveries from next.
func (f *fixture) consume(group pubsub.Group, handle pubsub.Handler) *consumer {
	ctx, cancel := context.WithCancel(context.WithValue(f.ctx, contextKey{}, true))
	c := &consumer{f, cancel, make(chan error, 1), make(chan delivery, 1000)}
	if handle == nil {
		handle = c.waitForResult
	}
	group.Fair = f.config.Fair
	if f.config.Tenants {
		group.TenantSeparator = "/"
	}
	group.Logger = slog.New(slog.DiscardHandler) // the handlers fail on purpose
	broker := f.broker
	var running sync.WaitGroup
	running.Go(func() { c.result <- broker.Consume(ctx, topic, group, handle) })
	f.Cleanup(running.Wait)
	return c
}

func (c *consumer) waitForResult(ctx context.Context, m pubsub.Message) error {
	d := delivery{m, ctx, make(chan error, 1)}
	c.deliveries <- d
	select {
	case err := <-d.result:
		return err
	case <-c.f.ctx.Done():
		return c.f.ctx.Err()
	}
}

func (c *consumer) next() (d delivery) {
	c.f.Helper()
	select {
	case d = <-c.deliveries:
	case err := <-c.result:
		c.f.Fatalf("waiting for a delivery, but Consume returned: %v", err)
	}
	return d
}

// want returns the next delivery, which must be of the message at offset.
func (c *consumer) want(offset pubsub.Offset) delivery {
	c.f.Helper()
	d := c.next()
	if d.Offset != offset {
		c.f.Fatalf("got delivery %d of offset %d, want offset %d", d.Delivery, d.Offset, offset)
	}
	return d
}

// wantNothing checks that no message is delivered, and that Consume keeps running.
func (c *consumer) wantNothing() {
	c.f.Helper()
	select {
	case d := <-c.deliveries:
		c.f.Fatalf("got delivery %d of offset %d, want none", d.Delivery, d.Offset)
	case err := <-c.result:
		c.f.Fatalf("Consume returned too early: %v", err)
	case <-time.After(moment):
	}
}

func (c *consumer) wantResult(want error) {
	c.f.Helper()
	c.f.wantError("Consume", receive(c.f, "the end of Consume", c.result), want)
}

func (c *consumer) stop() {
	c.f.Helper()
	c.cancel()
	c.wantResult(context.Canceled)
}

func succeed(context.Context, pubsub.Message) error { return nil }
func reject(context.Context, pubsub.Message) error  { return retry.Permanent(errHandler) }
