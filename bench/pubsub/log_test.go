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
	messageSize = 1 << 10
)

// A durableLog is one topic on disk.
type durableLog interface {
	append(key string, value []byte) error // waits for the acknowledgement
	replay(messages int) error
	consume(group string, messages, concurrent int) error // returns when all are acknowledged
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

// runOnLogs reports the rate of f, which returns how many messages it has processed.
func runOnLogs(b *testing.B, f func(*testing.B, durableLog) (messages int)) {
	for _, via := range []string{"memory", "TCP"} {
		for _, impl := range durableLogs {
			b.Run("via="+via+"/impl="+impl.name, func(b *testing.B) {
				messages := f(b, impl.open(b, via == "TCP"))
				b.ReportMetric(float64(messages)/b.Elapsed().Seconds(), "messages/s")
				b.ReportMetric(0, "ns/op")
			})
		}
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
			runOnLogs(b, func(b *testing.B, log durableLog) int {
				fill(b, log, 1, 1) // creates the files
				b.ResetTimer()
				fill(b, log, b.N, callers)
				b.StopTimer()
				return b.N
			})
		})
	}
}

// runOnBacklog measures a function that reads a whole topic. The files are in the page cache.
func runOnBacklog(b *testing.B, read func(log durableLog, messages int) error) {
	messages := 5000
	if testing.Short() {
		messages = 100
	}
	b.Run(fmt.Sprint("messages=", messages), func(b *testing.B) {
		runOnLogs(b, func(b *testing.B, log durableLog) int {
			fill(b, log, messages, 64)
			for b.Loop() {
				check(b, read(log, messages))
			}
			return b.N * messages
		})
	})
}

// BenchmarkReplay reads without a group.
func BenchmarkReplay(b *testing.B) { runOnBacklog(b, durableLog.replay) }

// BenchmarkConsume lets a new group handle all messages, with at most 64 unacknowledged. Parley
// does more than JetStream: it keeps each key in order and waits until results are synced.
func BenchmarkConsume(b *testing.B) {
	runOnBacklog(b, func(log durableLog, messages int) error { return log.consume("billing", messages, 64) })
}

type parleyLog struct{ pubsub.Broker }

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

func (l parleyLog) consume(group string, messages, concurrent int) error {
	return l.consumeWith(group, messages, concurrent, func(pubsub.Message) {})
}

func (l parleyLog) consumeWith(group string, messages, concurrent int, work func(pubsub.Message)) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var count atomic.Int64
	err := l.Consume(ctx, topic, pubsub.Group{Name: group, Concurrent: concurrent}, func(_ context.Context, m pubsub.Message) error {
		work(m)
		if count.Add(1) == int64(messages) {
			cancel()
		}
		return nil
	})
	if !errors.Is(err, context.Canceled) {
		return err
	}
	return l.DeleteGroup(context.Background(), topic, group)
}
