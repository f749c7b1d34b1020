package jetstream_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/jetstream"
	"github.com/parley-go/parley/retry"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/mem"
)

func appendWhenAvailable(t *testing.T, broker pubsub.Broker, key string) pubsub.Offset {
	policy := retry.Policy{
		Attempts: math.MaxInt, MaxElapsed: timeout, Backoff: retry.Constant(20 * time.Millisecond),
		Retryable: func(err error) bool { return errors.Is(err, jetstream.ErrUnavailable) },
	}
	id := pubsub.ID(rand.Text())
	offset, err := retry.Do(t.Context(), policy, func(ctx context.Context) (pubsub.Offset, error) {
		return broker.Append(ctx, "orders", key, nil, id)
	})
	require.NoError(t, err)
	return offset
}

// follow runs Follow until the test ends.
func follow(t *testing.T, broker pubsub.Broker) <-chan pubsub.Message {
	messages := make(chan pubsub.Message, 10_000)
	var running sync.WaitGroup
	running.Go(func() {
		for m, err := range broker.Follow(t.Context(), "orders", nil) {
			assert.NoError(t, ignoreEnd(err))
			messages <- m
		}
	})
	t.Cleanup(running.Wait)
	return messages
}

func ignoreEnd(err error) error {
	if errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

// checkUnderFaults appends messages before and after each fault, while a reader and two
// consumers keep running. They must get all messages, and none before the earlier ones of
// its key.
func checkUnderFaults(t *testing.T, broker, other pubsub.Broker, faults ...func()) {
	var mu sync.Mutex
	handled := map[string][]pubsub.Offset{}
	group := pubsub.Group{Concurrent: 2, Lease: time.Second, MaxDeliveries: math.MaxInt, Backoff: retry.Constant(time.Millisecond)}
	handle := func(_ context.Context, m pubsub.Message) error {
		if m.Offset%5 == 0 && m.Delivery == 1 {
			return errors.New("card declined")
		}
		mu.Lock()
		defer mu.Unlock()
		if !slices.Contains(handled[m.Key], m.Offset) {
			handled[m.Key] = append(handled[m.Key], m.Offset)
		}
		return nil
	}
	results := []<-chan error{consume(t, broker, group, handle), consume(t, other, group, handle)}
	followed := follow(t, broker)
	defer func() {
		for _, result := range results {
			if len(result) > 0 {
				t.Errorf("Consume returned: %v", <-result)
			}
		}
	}()
	waitUntilSettled(t, broker)

	acknowledged, last := map[pubsub.Offset]string{}, pubsub.Offset(0)
	for _, fault := range append(faults, func() {}) {
		for i := range 30 {
			key := fmt.Sprint("key-", i%7)
			offset := appendWhenAvailable(t, broker, key)
			require.Equal(t, last+1, offset, "the id prevents duplicates")
			acknowledged[offset], last = key, offset
		}
		fault()
	}
	want := map[string][]pubsub.Offset{}
	for i := range last {
		m := receive(t, followed)
		require.Equal(t, i+1, m.Offset)
		require.Equal(t, acknowledged[m.Offset], m.Key)
		want[m.Key] = append(want[m.Key], m.Offset)
	}
	waitUntilSettled(t, broker)
	mu.Lock()
	defer mu.Unlock()
	require.Equal(t, want, handled)
}

func TestServerRestarts(t *testing.T) {
	t.Parallel()
	s := startServer(t, &testServer{})
	broker, conn := connect(t, jetstream.Config{}, s)
	other, _ := connect(t, jetstream.Config{}, s)
	restart := func() { s.stop(os.Interrupt); s.start() }
	kill := func() { s.kill(); s.start() }
	reconnect := func() { require.NoError(t, conn.ForceReconnect()) }
	checkUnderFaults(t, broker, other, restart, reconnect, kill, restart, kill)
}

func TestAppendOfAHandlerToALogReturnsBeforeMaxRun(t *testing.T) {
	t.Parallel()
	node, err := mem.NewNetwork().Join("a")
	require.NoError(t, err)
	defer node.Close()
	target, err := pubsub.Connect(node, "absent")
	require.NoError(t, err)
	defer target.Close()
	broker, _ := connect(t, jetstream.Config{Partitions: 1}, startServer(t, &testServer{}))
	appendWhenAvailable(t, broker, "k")

	failures := make(chan error, 10)
	consume(t, broker, pubsub.Group{MaxRun: 5 * time.Second}, func(ctx context.Context, _ pubsub.Message) error {
		_, err := target.Append(ctx, "out", "", nil, pubsub.ID("1"))
		failures <- err
		return nil
	})
	err = receive(t, failures)
	require.ErrorIs(t, err, transport.ErrUnreachable)
	require.NotErrorIs(t, err, context.DeadlineExceeded)
}

func TestHandlerLosesItsLeaseWithoutAServer(t *testing.T) {
	t.Parallel()
	s := startServer(t, &testServer{})
	broker, _ := connect(t, jetstream.Config{Partitions: 1}, s)
	appendWhenAvailable(t, broker, "k")
	handlers := make(chan context.Context, 1000)
	consume(t, broker, pubsub.Group{Lease: 400 * time.Millisecond, MaxDeliveries: math.MaxInt}, func(ctx context.Context, _ pubsub.Message) error {
		handlers <- ctx
		<-ctx.Done()
		return ctx.Err()
	})
	ctx := receive(t, handlers)
	s.kill()
	receive(t, ctx.Done())
	require.ErrorIs(t, context.Cause(ctx), pubsub.ErrLeaseLost)
	_, err := broker.Append(t.Context(), "orders", "k", nil)
	require.ErrorIs(t, err, jetstream.ErrUnavailable)
	s.start()
	receive(t, handlers)
}
