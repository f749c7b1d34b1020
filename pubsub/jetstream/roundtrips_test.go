package jetstream_test

// These tests count round trips in virtual time. No step may need one for each message.

import (
	"context"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	js "github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/jetstream"
)

// Free handlers make the owner look through the backlog, which is larger than its cache.
func TestFreeHandlersDoNotCostARoundTripForEachMessage(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *server.Server) {
		w := workload{messages: 1500, size: 24 << 10, keys: 40}
		require.Less(t, int(w.run(t, s, 1)/roundTrip), w.messages/6)
	})
}

// fillWithDelays appends messages that lie between others, which are delayed for a day. They are
// due in random order, at about the time that it returns.
func fillWithDelays(t *testing.T, s *server.Server, n int) time.Time {
	random, due := rand.New(rand.NewPCG(1, 2)), time.Now().Add(5*time.Second)
	fill(t, s, 8*n, func(i int) pubsub.Record {
		at := due.Add(time.Duration(random.Int64N(int64(roundTrip))))
		if i%8 != 0 {
			at = at.Add(24 * time.Hour)
		}
		return pubsub.Record{Headers: []pubsub.Header{pubsub.DeliverAt(at)}}
	})
	return due
}

func TestDueMessagesShareRoundTrips(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *server.Server) {
		const messages = 300
		due, group := fillWithDelays(t, s, messages), pubsub.Group{Concurrent: 64}
		var handled counter
		stop := startConsumer(t, connectAt(t, s, roundTrip), group, handled.handle)
		time.Sleep(time.Second)
		stop() // the next owner has an empty cache
		consume(t, connectAt(t, s, roundTrip), group, handled.handle)
		time.Sleep(time.Until(due))
		require.Less(t, int(handled.timeUntil(t, messages)/roundTrip), messages/10)
	})
}

func TestDeadLettersShareRoundTrips(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *server.Server) {
		const messages = 300
		due, group := fillWithDelays(t, s, messages), pubsub.Group{Concurrent: messages}
		stop := startConsumer(t, connectAt(t, s, roundTrip), group, succeed)
		time.Sleep(time.Second)
		stop()
		first := connectAt(t, s, roundTrip)
		stop = startConsumer(t, first, pubsub.Group{}, reject)
		time.Sleep(time.Second)
		failure := due.Add(5 * time.Second)
		stopLast := startConsumer(t, connectAt(t, s, roundTrip), group, func(ctx context.Context, m pubsub.Message) error {
			time.Sleep(time.Until(failure))
			return reject(ctx, m)
		})
		time.Sleep(time.Until(due) + time.Second)
		stop() // the next owner has not read the running messages
		time.Sleep(time.Until(failure) + messages/6*roundTrip)
		stored := must(operatorOf(t, s).Stream(t.Context(), "parley=orders=billing")).CachedInfo().State.NumSubjects - 1
		require.EqualValues(t, messages, stored)

		offsets := map[pubsub.Offset]bool{}
		for letter, err := range first.DeadLetters(t.Context(), "orders", "billing") {
			require.NoError(t, err)
			require.EqualValues(t, 1, letter.Offset%8)
			offsets[letter.Offset] = true
		}
		require.Len(t, offsets, messages)

		stopLast() // the next owner has not read the originals
		start := time.Now()
		require.Equal(t, messages, must(first.RedeliverAll(t.Context(), "orders", "billing")))
		require.Less(t, int(time.Since(start)/roundTrip), messages/4)
	})
}

func TestRefusedDeadLetterKeepsItsMessage(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *server.Server) {
		sizes := []int{1, 20_000, 1, 20_000, 1}
		fill(t, s, len(sizes), func(i int) pubsub.Record { return pubsub.Record{Value: make([]byte, sizes[i])} })
		broker, operator := connectAt(t, s, roundTrip), operatorOf(t, s)
		group := pubsub.Group{Concurrent: len(sizes)}
		result := consume(t, broker, group, func(ctx context.Context, m pubsub.Message) error {
			time.Sleep(time.Second)
			return reject(ctx, m)
		})
		time.Sleep(time.Second / 2)
		editStream(t, operator, "parley=orders=billing", func(c *js.StreamConfig) { c.MaxMsgSize = 10_000 })
		require.ErrorIs(t, receive(t, result), pubsub.ErrInvalid)
		status := must(broker.Status(t.Context(), "orders", "billing"))
		require.Equal(t, len(sizes), status.DeadLetters+status.Unsettled())
		require.LessOrEqual(t, status.DeadLetters, 3)

		editStream(t, operator, "parley=orders=billing", func(c *js.StreamConfig) { c.MaxMsgSize = -1 })
		consume(t, broker, group, reject)
		require.Equal(t, len(sizes), waitUntilSettled(t, broker).DeadLetters)
		for letter, err := range broker.DeadLetters(t.Context(), "orders", "billing") {
			require.NoError(t, err)
			require.Len(t, letter.Value, sizes[letter.Offset-1])
		}
	})
}

// A write that times out can leave copies that the journal does not refer to.
func TestUnusedCopiesDoNotBlockDeadLetters(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *server.Server) {
		ctx, operator := t.Context(), operatorOf(t, s)
		broker := (&link{server: s}).connect(t, jetstream.Config{GroupMaxBytes: 1 << 20})
		consume(t, broker, pubsub.Group{}, reject)
		time.Sleep(time.Second / 2) // between two polls
		subjects := must(operator.Stream(ctx, "parley=orders=billing")).CachedInfo().Config.Subjects
		id := strings.Split(subjects[0], ".")[2]
		leaveCopy := func() { must(operator.Publish(ctx, "parley.group."+id+".letter.unused", make([]byte, 500<<10))) }
		leaveCopy()
		appendMany(t, broker, 1, make([]byte, 20<<10))
		time.Sleep(roundTrip)
		require.True(t, must(broker.Status(ctx, "orders", "billing")).DeadLettersFull)
		leaveCopy() // this one follows the last link of the journal
		time.Sleep(30 * time.Second)
		status := must(broker.Status(ctx, "orders", "billing"))
		require.False(t, status.DeadLettersFull)
		require.Equal(t, 1, status.DeadLetters)
	})
}

func TestRepeatedIDsShareRoundTrips(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *server.Server) {
		broker, records := connectAt(t, s, roundTrip), make([]pubsub.Record, 300)
		for i := range records {
			records[i].Headers = []pubsub.Header{pubsub.ID(strconv.Itoa(i))}
		}
		offsets := must(broker.AppendBatch(t.Context(), "orders", records[:250]))
		start := time.Now()
		repeated := must(broker.AppendBatch(t.Context(), "orders", records))
		require.Less(t, int(time.Since(start)/roundTrip), len(records)/10)
		require.Equal(t, offsets, repeated[:250])
		require.EqualValues(t, 300, repeated[299])
	})
}

func TestReaderOnANarrowLinkGetsEachMessageOnce(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *server.Server) {
		const messages, size, rate = 40, 50_000, 250_000
		fill(t, s, messages, func(int) pubsub.Record { return pubsub.Record{Value: make([]byte, size)} })
		broker := (&link{server: s, roundTrip: roundTrip, bytesPerSecond: rate}).connect(t, jetstream.Config{})
		start := time.Now()
		for _, err := range broker.Read(t.Context(), "orders", pubsub.Oldest) {
			require.NoError(t, err)
		}
		require.InEpsilon(t, messages*size/rate, time.Since(start).Seconds(), 0.1)
	})
}
