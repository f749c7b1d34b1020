package jetstream_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/jetstream"
)

// A workload is a backlog, and the handlers that consume it.
type workload struct {
	name           string
	messages, size int
	keys           int           // 0 means that the messages have no key
	delayed        bool          // all messages are due within 1 ms, in random order
	work           time.Duration // of a handler
	bytesPerSecond int           // of each process; 0 means no limit
}

// BenchmarkGroup measures one group with 64 handlers in each process. Each process is a round trip
// of 1 ms away from the server. Time is virtual, so the rates show the waiting for the network and
// the handlers, and leave out the processors and the disk.
func BenchmarkGroup(b *testing.B) {
	const gigabit = 1e9 / 8
	for _, w := range []workload{
		{name: "keys=100", messages: 40_000, size: 1 << 10, keys: 100},
		{name: "delays=random", messages: 20_000, size: 1 << 10, delayed: true},
		{name: "handler=10ms", messages: 20_000, size: 1 << 10, work: 10 * time.Millisecond},
		{name: "link=1Gbit/size=1KiB", messages: 20_000, size: 1 << 10, bytesPerSecond: gigabit},
		{name: "link=1Gbit/size=32KiB", messages: 4000, size: 32 << 10, bytesPerSecond: gigabit},
	} {
		if testing.Short() {
			w.messages = 100
		}
		for _, processes := range []int{1, 2, 4, 8} {
			b.Run(fmt.Sprintf("%s/processes=%d", w.name, processes), func(b *testing.B) {
				var took time.Duration
				for b.Loop() {
					took = measureInVirtualTime(b, func(t *testing.T, s *server.Server) time.Duration { return w.run(t, s, processes) })
				}
				b.ReportMetric(float64(w.messages)/took.Seconds(), "messages/s")
				b.ReportMetric(0, "ns/op") // hides the cost of the simulation
			})
		}
	}
}

// measureInVirtualTime gives f the *testing.T that synctest needs.
func measureInVirtualTime(b *testing.B, f func(*testing.T, *server.Server) time.Duration) (took time.Duration) {
	test := testing.InternalTest{Name: b.Name(), F: func(t *testing.T) {
		if took == 0 { // RunTests repeats the test for -count
			inVirtualTime(t, func(t *testing.T, s *server.Server) { took = f(t, s) })
		}
	}}
	matchAll := func(_, _ string) (bool, error) { return true, nil }
	if !testing.RunTests(matchAll, []testing.InternalTest{test}) {
		b.Fatal("the simulation has failed")
	}
	return took
}

// run returns how long a new group needs for the messages, from when they are due.
func (w workload) run(t *testing.T, s *server.Server, processes int) time.Duration {
	random, value, due := rand.New(rand.NewPCG(1, 2)), make([]byte, w.size), time.Now().Add(5*time.Second)
	fill(t, s, w.messages, func(int) pubsub.Record {
		r := pubsub.Record{Value: value}
		if w.keys > 0 {
			r.Key = strconv.Itoa(random.IntN(w.keys))
		}
		if w.delayed {
			r.Headers = []pubsub.Header{pubsub.DeliverAt(due.Add(time.Duration(random.Int64N(int64(time.Millisecond)))))}
		}
		return r
	})
	var brokers []*jetstream.Broker
	for range processes {
		network := &link{server: s, roundTrip: roundTrip, bytesPerSecond: w.bytesPerSecond}
		brokers = append(brokers, network.connect(t, jetstream.Config{}))
	}
	var handled counter
	for _, broker := range brokers {
		consume(t, broker, pubsub.Group{Concurrent: 64}, func(ctx context.Context, m pubsub.Message) error {
			time.Sleep(w.work)
			return handled.handle(ctx, m)
		})
	}
	if w.delayed {
		time.Sleep(time.Until(due))
	}
	return handled.timeUntil(t, w.messages)
}
