package pubsub_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/transport/tcp"
)

const (
	topic       = "orders"
	group       = "billing"
	messageSize = 1 << 10
	handlers    = 64 // of a group
)

// A durableLog is one topic on disk.
type durableLog interface {
	append(key string, value []byte) error // waits for the acknowledgement
	replay(messages int) error
	createGroup() error         // at the oldest message
	consume(messages int) error // returns when the broker has confirmed the last result
	deleteGroup() error
}

// All logs sync before they acknowledge a message, except for JetStream with its default.
// Over TCP, all callers share one connection, and the server runs in the same process.
var durableLogs = []struct {
	name string
	open func(b *testing.B, overTCP bool) durableLog
}{
	{"parley", openParley},
	{"JetStream-sync-always", func(b *testing.B, overTCP bool) durableLog { return openJetStream(b, overTCP, true) }},
	{"JetStream-sync-every-2min", func(b *testing.B, overTCP bool) durableLog { return openJetStream(b, overTCP, false) }},
}

func check(b *testing.B, err error) {
	if err != nil {
		b.Helper()
		b.Fatal(err)
	}
}

// reportRate reports how many messages a benchmark has processed in each second.
func reportRate(b *testing.B, messages int) {
	b.ReportMetric(float64(messages)/b.Elapsed().Seconds(), "messages/s")
	b.ReportMetric(0, "ns/op")
}

// runOnLogs reports the rate of f, which returns how many messages it has processed. Each log
// begins with a backlog. It is filled once for all repetitions, because that can take seconds.
func runOnLogs(b *testing.B, backlog int, f func(*testing.B, durableLog) (messages int)) {
	for _, via := range []string{"memory", "TCP"} {
		b.Run("via="+via, func(b *testing.B) {
			for _, impl := range durableLogs {
				log := impl.open(b, via == "TCP")
				fill(b, log, backlog, 64)
				b.Run("impl="+impl.name, func(b *testing.B) { reportRate(b, f(b, log)) })
			}
		})
	}
}

// fill appends messages with 1,000 different keys.
func fill(b *testing.B, log durableLog, messages, callers int) {
	value := make([]byte, messageSize)
	var count atomic.Int64
	var running sync.WaitGroup
	for range callers {
		running.Go(func() {
			for i := int(count.Add(1)); i <= messages; i = int(count.Add(1)) {
				if err := log.append(strconv.Itoa(i%1000), value); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	running.Wait()
}

// BenchmarkAppend appends messages of 1 KiB. Each caller waits for its acknowledgement.
func BenchmarkAppend(b *testing.B) {
	for _, callers := range []int{1, 64} {
		b.Run(fmt.Sprint("callers=", callers), func(b *testing.B) {
			runOnLogs(b, 1, func(b *testing.B, log durableLog) int {
				fill(b, log, b.N, callers)
				return b.N
			})
		})
	}
}

// runOnBacklog measures a function that reads a whole topic b.N times.
func runOnBacklog(b *testing.B, read func(b *testing.B, log durableLog, messages int)) {
	messages := 5000
	if testing.Short() {
		messages = 100
	}
	b.Run(fmt.Sprint("messages=", messages), func(b *testing.B) {
		runOnLogs(b, messages, func(b *testing.B, log durableLog) int {
			read(b, log, messages)
			return b.N * messages
		})
	})
}

// BenchmarkReplay reads a topic without a group. For JetStream, the time includes creating and
// deleting the consumer that such a read needs.
func BenchmarkReplay(b *testing.B) {
	runOnBacklog(b, func(b *testing.B, log durableLog, messages int) {
		for b.Loop() {
			check(b, log.replay(messages))
		}
	})
}

// BenchmarkConsume lets a group handle all messages, with at most 64 unacknowledged. Parley keeps
// each key in order, and syncs each lease and each result. JetStream writes the state of its
// consumer in the background, also with sync-always. Its client handles the messages in one
// goroutine, and waits only for its last acknowledgement. So only Parley waits for the disk.
func BenchmarkConsume(b *testing.B) { runOnBacklog(b, consumeRepeatedly) }

// consumeRepeatedly consumes a topic b.N times, each time with a new group. It leaves creating and
// deleting the group out of the time.
func consumeRepeatedly(b *testing.B, log durableLog, messages int) {
	for b.Loop() {
		b.StopTimer()
		check(b, log.createGroup())
		b.StartTimer()
		check(b, log.consume(messages))
		b.StopTimer()
		check(b, log.deleteGroup())
		b.StartTimer()
	}
}

type parleyLog struct{ broker }

type broker interface {
	pubsub.Broker
	pubsub.Admin
}

func openParley(b *testing.B, overTCP bool) durableLog {
	log, err := pubsub.OpenLog(b.TempDir(), pubsub.LogConfig{})
	check(b, err)
	b.Cleanup(func() { check(b, log.Close()) })
	if !overTCP {
		return parleyLog{log}
	}
	server, err := tcp.Listen("broker", "127.0.0.1:0", tcp.Config{Plaintext: true})
	check(b, err)
	resolve := func(string) (string, error) { return server.Addr().String(), nil }
	caller, err := tcp.Listen("caller", "127.0.0.1:0", tcp.Config{Plaintext: true, Resolve: resolve})
	check(b, err)
	stop, err := pubsub.Serve(server, log)
	check(b, err)
	client, err := pubsub.Connect(caller, "broker")
	check(b, err)
	b.Cleanup(func() {
		stop()
		check(b, errors.Join(client.Close(), caller.Close(), server.Close()))
	})
	return parleyLog{client}
}

func (l parleyLog) append(key string, value []byte) error {
	_, err := l.Append(context.Background(), topic, key, value)
	return err
}

func (l parleyLog) replay(messages int) error {
	for _, err := range l.Read(context.Background(), topic, pubsub.Oldest) {
		if messages--; err != nil || messages == 0 {
			return err
		}
	}
	return fmt.Errorf("%d messages are missing", messages)
}

// createGroup handles one message and moves back, because only Consume creates a group.
func (l parleyLog) createGroup() error {
	if err := l.consumeWith(1, 1); err != nil {
		return err
	}
	return l.MoveGroup(context.Background(), topic, group, pubsub.Oldest)
}

func (l parleyLog) consume(messages int) error { return l.consumeWith(messages, handlers) }

func (l parleyLog) consumeWith(messages, concurrent int) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var count atomic.Int64
	err := l.Consume(ctx, topic, pubsub.Group{Name: group, Concurrent: concurrent}, func(context.Context, pubsub.Message) error {
		if count.Add(1) == int64(messages) {
			cancel()
		}
		return nil
	})
	if errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

func (l parleyLog) deleteGroup() error { return l.DeleteGroup(context.Background(), topic, group) }
