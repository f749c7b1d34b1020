package behaviour

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/retry"
	"github.com/parley-go/parley/transport/sim"
)

// The family pubsub/outage lets all handlers fail for a time, which can be shorter or longer than the
// 10 or 30 deliveries of a Group last.
func TestPubsubOutage(t *testing.T) {
	simulatedSituations(t, "pubsub/outage", 30, func(t *testing.T, s *situation) {
		outage := s.span(30*time.Second, time.Hour)
		records := make([]pubsub.Record, s.size(1, 20))
		// Without jitter, the waits are the same in each release.
		backoff := retry.Exponential{Initial: time.Second, Max: time.Minute, Jitter: retry.NoJitter}
		group := pubsub.Group{Name: "g", Concurrent: 16, MaxDeliveries: pick(s, 0, 30), Backoff: backoff}
		s.say("%d messages with %d deliveries; the handlers fail for %v", len(records), group.MaxDeliveries, outage)

		sim.Run(t, sim.Config{Seed: s.Inner, Limit: 2 * time.Hour}, func(w *sim.World) {
			log := started(pubsub.OpenLog(w.T().TempDir(), pubsub.LogConfig{}))
			defer log.Close()
			started(log.AppendBatch(context.Background(), queueTopic, records))
			recovery := time.Now().Add(outage)
			ctx, cancel := context.WithDeadline(context.Background(), recovery.Add(2*time.Minute))
			defer cancel()
			var failed, handled atomic.Int64
			log.Consume(ctx, queueTopic, group, func(context.Context, pubsub.Message) error {
				if time.Now().Before(recovery) {
					failed.Add(1)
					return errors.New("the database is down")
				}
				handled.Add(1)
				return nil
			})
			status := started(log.Status(context.Background(), queueTopic, group.Name))
			s.cost("failed_deliveries", float64(failed.Load()))
			s.cost("dead_letters", float64(status.DeadLetters))
			s.cost("stuck_or_lost", float64(len(records))-float64(handled.Load())-float64(status.DeadLetters))
		})
	})
}

// The family pubsub/forward lets a handler forward messages to a Log whose node starts late. The outage can
// be shorter or longer than the wait of Append, than Group.MaxRun, and than all deliveries of a message.
func TestPubsubForward(t *testing.T) {
	simulatedSituations(t, "pubsub/forward", 20, func(t *testing.T, s *situation) {
		outage, postpones := s.span(10*time.Second, 4*time.Hour), pick(s, false, true)
		records := make([]pubsub.Record, s.size(1, 10))
		for i := range records {
			records[i].Key = "meter"
		}
		s.say("%d messages; the server is away for %v; the handler postpones: %v", len(records), outage, postpones)

		sim.Run(t, sim.Config{Seed: s.Inner, Limit: 5 * time.Hour}, func(w *sim.World) {
			local := started(pubsub.OpenLog(w.T().TempDir(), pubsub.LogConfig{}))
			defer local.Close()
			central := started(pubsub.OpenLog(w.T().TempDir(), pubsub.LogConfig{}))
			defer central.Close()
			started(local.AppendBatch(context.Background(), queueTopic, records))
			client := started(pubsub.Connect(w.Join("edge"), "hub"))
			defer client.Close()
			stopServing := make(chan func(), 1)
			time.AfterFunc(outage, func() { stopServing <- started(pubsub.Serve(w.Join("hub"), central)) })
			ctx, cancel := context.WithTimeout(context.Background(), outage+10*time.Minute)
			defer cancel()
			var forwarded atomic.Int64
			local.Consume(ctx, queueTopic, pubsub.Group{Name: "g"}, func(ctx context.Context, m pubsub.Message) error {
				_, err := client.Append(ctx, queueTopic, m.Key, nil, pubsub.ID(fmt.Sprint(m.Offset)))
				if err == nil {
					forwarded.Add(1)
				} else if postpones {
					return pubsub.Postpone(err, time.Minute)
				}
				return err
			})
			(<-stopServing)()
			status := started(local.Status(context.Background(), queueTopic, "g"))
			s.cost("dead_letters", float64(status.DeadLetters))
			s.cost("stuck_or_lost", float64(len(records))-float64(forwarded.Load())-float64(status.DeadLetters))
		})
	})
}
