package behaviour

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/transport/sim"
)

// Workers run jobs that are shorter or longer than a lease. Several workers vanish in a row, and some jobs
// are poison, which ends its worker before or after one lease. Meanwhile, short new jobs arrive.
func TestPubsubLongJobs(t *testing.T) {
	simulatedSituations(t, "pubsub/long", 48, func(t *testing.T, s *situation) {
		callWorld(t, s, func(w *sim.World) {
			j := drawLongJobs(w, s)
			broker := w.Join("broker")
			j.log = callMust(pubsub.OpenLog("/queue", pubsub.LogConfig{Machine: broker}))
			defer j.log.Close()
			defer callMust(pubsub.Serve(broker, j.log))()
			j.run()
		})
	})
}

type longJobs struct {
	*situation
	world                          *sim.World
	log                            *pubsub.Log
	group                          pubsub.Group
	workers, outages, jobs, poison int
	length, poisonAfter            time.Duration

	started atomic.Int64 // processes
	outage  atomic.Pointer[chan struct{}]
}

func drawLongJobs(w *sim.World, s *situation) *longJobs {
	j := &longJobs{
		situation:   s,
		world:       w,
		group:       pubsub.Group{Name: "g", Concurrent: pick(s, 1, 4, 8), MaxDeliveries: mostly(s, 10, 2, 3), MaxRun: time.Hour},
		workers:     s.between(1, 6),
		outages:     s.between(0, 2),
		poison:      pick(s, 0, 0, 1, s.size(2, 10)),
		length:      s.span(3*time.Second, 5*time.Minute),
		poisonAfter: s.span(time.Second, time.Minute),
	}
	j.jobs = s.between(1, j.workers*j.group.Concurrent)
	s.say("%d workers of %d handlers; %d deliveries", j.workers, j.group.Concurrent, j.group.MaxDeliveries)
	s.say("%d jobs of %v; all workers vanish %d times", j.jobs, j.length, j.outages)
	if j.poison > 0 {
		s.say("%d poison messages kill after %v", j.poison, j.poisonAfter)
	}
	return j
}

func (j *longJobs) run() {
	ctx, cancel := context.WithCancel(context.Background())
	var workers sync.WaitGroup
	defer workers.Wait()
	defer cancel()
	j.add("long", j.jobs)
	j.add("poison", j.poison)
	j.endWorkers()
	for range j.workers {
		workers.Go(func() {
			for ctx.Err() == nil {
				j.runProcess(ctx)
				rest(ctx, 5*time.Second)
			}
		})
	}
	for range j.outages {
		time.Sleep(min(j.length/2, time.Minute))
		j.endWorkers()
		time.Sleep(15 * time.Second)
	}
	for range 30 {
		j.add("new", 1)
		time.Sleep(10 * time.Second)
	}
	status := func() pubsub.Status { return callMust(j.log.Status(ctx, "jobs", "g")) }
	for status().Unsettled() > 0 {
		time.Sleep(10 * time.Second)
	}
	j.cost("dead_letters", float64(status().DeadLetters))
}

func (j *longJobs) add(kind string, n int) {
	for range n {
		callMust(j.log.Append(context.Background(), "jobs", "", []byte(kind)))
	}
}

// endWorkers crashes the processes that run now.
func (j *longJobs) endWorkers() {
	next := make(chan struct{})
	if previous := j.outage.Swap(&next); previous != nil {
		close(*previous)
	}
}

// runProcess consumes until the process crashes or ctx ends.
func (j *longJobs) runProcess(ctx context.Context) {
	name := fmt.Sprint("worker", j.started.Add(1))
	client := callMust(pubsub.Connect(j.world.Join(name), "broker"))
	alive, kill := context.WithCancel(ctx)
	defer kill()
	consuming, stop := context.WithCancel(context.Background())
	var consumer sync.WaitGroup
	consumer.Go(func() {
		client.Consume(consuming, "jobs", j.group, func(ctx context.Context, m pubsub.Message) error { return j.handle(ctx, m, kill) })
	})
	select {
	case <-alive.Done():
	case <-*j.outage.Load():
	}
	j.world.Crash(name)
	stop()
	consumer.Wait()
}

func (j *longJobs) handle(ctx context.Context, m pubsub.Message, kill func()) error {
	switch string(m.Value) {
	case "new":
		j.peak("new_job_waited_ms", ms(time.Since(m.Time)))
	case "poison":
		if rest(ctx, j.poisonAfter) {
			kill()
		}
		<-ctx.Done()
	case "long":
		j.cost("deliveries", 1)
		if rest(ctx, j.length) {
			j.peak("long_jobs_done_ms", ms(time.Since(m.Time)))
		}
	}
	return ctx.Err()
}
