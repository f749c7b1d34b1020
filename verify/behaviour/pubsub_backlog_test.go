package behaviour

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/transport/sim"
)

// The family pubsub/backlog reads and then consumes existing messages over one link, which can be
// so narrow that responses are late.
func TestPubsubBacklog(t *testing.T) {
	simulatedSituations(t, "pubsub/backlog", 60, func(t *testing.T, s *situation) {
		delay := s.span(time.Millisecond, 150*time.Millisecond)
		faults := sim.Faults{Delay: sim.Uniform(delay, delay), Bandwidth: int64(s.size(10, 50_000)) * 1000, Drop: mostly(s, 0, 0.02)}
		size, consumers, work := s.size(2000, pubsub.MaxValue), mostly(s, 1, 8), s.span(time.Millisecond, 5*time.Second)
		group := pubsub.Group{Name: "g", Concurrent: s.size(1, 500), Lease: mostly(s, 0, 2*time.Second, time.Minute)}
		records := make([]pubsub.Record, min(4<<20/size, 20*group.Concurrent))
		for i := range records {
			records[i].Value = make([]byte, size)
		}
		s.say("the link takes %v, carries %d kB/s and loses %v%%", delay, faults.Bandwidth/1000, 100*faults.Drop)
		s.say("%d messages of %d B", len(records), size)
		s.say("%d consumers of %d handlers that take up to %v; lease %v", consumers, group.Concurrent, work, group.Lease)

		sim.Run(t, sim.Config{Seed: s.Inner, Faults: faults}, func(w *sim.World) {
			log := started(pubsub.OpenLog(w.T().TempDir(), pubsub.LogConfig{}))
			defer log.Close()
			started(log.AppendBatch(context.Background(), queueTopic, records))
			defer started(pubsub.Serve(w.Join("broker"), log))()
			measure := func(name string, run func(context.Context, *pubsub.Client)) {
				ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
				defer cancel()
				began := time.Now()
				run(ctx, started(pubsub.Connect(w.Join(name), "broker")))
				s.cost(name+"_ms", ms(time.Since(began)))
			}
			measure("read", func(ctx context.Context, client *pubsub.Client) {
				missing := len(records)
				for _, err := range client.Read(ctx, queueTopic, pubsub.Oldest) {
					if err == nil {
						missing--
					}
				}
				s.cost("not_read", float64(missing))
			})
			measure("consume", func(ctx context.Context, client *pubsub.Client) {
				ctx, cancel := context.WithCancel(ctx)
				defer cancel()
				var handled atomic.Int64
				isHandled := make([]atomic.Bool, len(records)+1) // by offset
				handle := func(ctx context.Context, m pubsub.Message) error {
					if !rest(ctx, work*time.Duration(1+m.Offset*7%10)/10) {
						s.cost("interrupted_or_not_handled", 1)
						return ctx.Err()
					}
					if isHandled[m.Offset].Swap(true) {
						s.cost("handled_again", 1)
					} else if handled.Add(1) == int64(len(records)) {
						cancel()
					}
					return nil
				}
				var running sync.WaitGroup
				for range consumers {
					running.Go(func() { client.Consume(ctx, queueTopic, group, handle) })
				}
				running.Wait()
				missing := float64(len(records)) - float64(handled.Load())
				s.cost("not_handled", missing)
				// Interruptions alone would favour a release that starts no handler.
				s.cost("interrupted_or_not_handled", missing)
			})
		})
	})
}
