package behaviour

import (
	"context"
	"errors"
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
