package scale

import (
	"context"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/retry"
	"github.com/parley-go/parley/transport/sim"
)

// A narrowDependency runs 4 calls of about 2 s, lets 8 wait, and refuses more.
type narrowDependency struct {
	workers      chan struct{}
	isDown       atomic.Bool
	inside, done atomic.Int64
}

const narrowWorkers, narrowAccepts = 4, 12

func (d *narrowDependency) call(context.Context) error {
	inside := d.inside.Add(1)
	defer d.inside.Add(-1)
	if inside > narrowAccepts || d.isDown.Load() {
		time.Sleep(2 * time.Millisecond)
		return errFailed
	}
	d.workers <- struct{}{}
	time.Sleep(2 * time.Second)
	<-d.workers
	d.done.Add(1)
	return nil
}

// "Outages" in docs/queues.md advises this Concurrent. Messages arrive at 80% of the capacity, so the
// backlog of an outage of two minutes needs at least eight minutes to drain.
func TestBacklogDrainsIfTheDependencyAcceptsAllHandlers(t *testing.T) {
	sim.Run(t, sim.Config{Seed: 1, Limit: time.Hour}, func(w *sim.World) {
		log, err := pubsub.OpenLog("/queue", pubsub.LogConfig{Machine: w.Join("a")})
		require.NoError(t, err)
		defer log.Close()
		guard, err := breaker.New(breaker.Config{Seed: 1})
		require.NoError(t, err)
		dependency := &narrowDependency{workers: make(chan struct{}, narrowWorkers)}
		time.AfterFunc(10*time.Second, func() { dependency.isDown.Store(true) })
		time.AfterFunc(130*time.Second, func() { dependency.isDown.Store(false) })

		ctx, cancel := context.WithCancel(context.Background())
		var consumer sync.WaitGroup
		defer consumer.Wait()
		defer cancel()
		consumer.Go(func() {
			backoff := retry.Exponential{Initial: time.Second, Factor: 4, Max: 4 * time.Minute, Jitter: retry.EqualJitter}
			group := pubsub.Group{Name: "billing", Concurrent: narrowAccepts, Backoff: backoff}
			_ = log.Consume(ctx, "orders", group, func(ctx context.Context, _ pubsub.Message) error {
				return breaker.Run(ctx, guard, dependency.call)
			})
		})

		var appended int64
		keys := rand.New(rand.NewPCG(1, 1))
		for began := time.Now(); time.Since(began) < 16*time.Minute; appended++ {
			_, err := log.Append(ctx, "orders", strconv.Itoa(keys.IntN(1000)), []byte("order"))
			require.NoError(t, err)
			time.Sleep(625 * time.Millisecond)
		}
		require.LessOrEqual(t, appended-dependency.done.Load(), int64(20), "the backlog")
	})
}
