package behaviour

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	filesystem "github.com/parley-go/parley/internal/disk"
	hardware "github.com/parley-go/parley/internal/machine"
	"github.com/parley-go/parley/internal/testkit/faultdisk"
	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/retry"
	"github.com/parley-go/parley/transport/sim"
)

// The family pubsub/disk appends during an outage, to a disk that is smaller or larger than the backlog.
// Afterwards the handlers work, and an operator redelivers the dead letters, but adds no space.
func TestPubsubDisk(t *testing.T) {
	simulatedSituations(t, "pubsub/disk", 40, func(t *testing.T, s *situation) {
		count, size, keys := s.size(500, 2000), s.size(400, 2000), pick(s, 2000, s.size(1, 500))
		capacity := int64(128<<10 + count*size*mostly(s, s.size(50, 300), 5000)/100)
		config := pubsub.LogConfig{SegmentSize: pick[int64](s, 0, 32<<10, 128<<10), MaxAge: pick(s, 0, 24*time.Hour)}
		down := errors.New("the database is down")
		results := map[string]error{"work": nil, "fail": down, "postpone": pubsub.Postpone(down, time.Minute), "give up": retry.Permanent(down)}
		outage := pick(s, "work", "fail", "postpone", "give up")
		group := pubsub.Group{Name: "g", Concurrent: 16, MaxDeliveries: pick(s, 2, 30), Backoff: retry.Constant(time.Minute)}
		if capacity < int64(count*size*4) {
			s.say("a tight disk of %d KiB", capacity>>10)
		} else {
			s.say("a roomy disk of %d KiB", capacity>>10)
		}
		s.say("%d messages of %d B with %d keys; SegmentSize %d; MaxAge %v", count, size, keys, config.SegmentSize, config.MaxAge)
		s.say("the handlers %s, with %d deliveries", outage, group.MaxDeliveries)

		sim.Run(t, sim.Config{Seed: s.Inner}, func(*sim.World) {
			config.Machine = machineWithDisk(s.Inner, capacity)
			log := started(pubsub.OpenLog("/queue", config))
			defer log.Close()
			var handled atomic.Int64
			isHandled := make([]atomic.Bool, count+1) // by offset
			consume := func(length time.Duration, result error) {
				ctx, cancel := context.WithTimeout(context.Background(), length)
				defer cancel()
				log.Consume(ctx, queueTopic, group, func(_ context.Context, m pubsub.Message) error {
					if result == nil && isHandled[m.Offset].Swap(true) {
						s.cost("handled_again", 1)
					} else if result == nil {
						handled.Add(1)
					}
					return result
				})
				if ctx.Err() == nil {
					s.cost("failed_consumers", 1)
				}
				<-ctx.Done()
			}

			var consumer sync.WaitGroup
			consumer.Go(func() { consume(3*time.Minute, results[outage]) })
			stored := 0
			for i := range count {
				time.Sleep(10 * time.Millisecond)
				if _, err := log.Append(context.Background(), queueTopic, strconv.Itoa(i%keys), make([]byte, size)); err == nil {
					stored++
				}
			}
			consumer.Wait()
			for range 10 {
				log.RedeliverAll(context.Background(), queueTopic, group.Name)
				consume(time.Minute, nil)
			}
			s.cost("refused_pct", 100*float64(count-stored)/float64(count))
			s.cost("stuck_or_lost", float64(stored)-float64(handled.Load()))
		})
	})
}

// machineWithDisk returns a machine whose disk has a size, and reports what is free. The nodes of the
// simulator have no such setting.
func machineWithDisk(seed uint64, capacity int64) hardware.Machine {
	d := faultdisk.New(seed)
	d.SetCapacity(capacity)
	space := func(string) (filesystem.Space, error) {
		return filesystem.Space{Free: capacity - d.Used(), Total: capacity}, nil
	}
	return hardware.Simulate(&hardware.Parts{Disk: d, Space: space, Now: time.Now})
}
