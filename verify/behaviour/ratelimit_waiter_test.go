package behaviour

import (
	"context"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/parley-go/parley/ratelimit"
)

// A batch starts a goroutine for each job, and each waits for a token of a store behind a pool of
// connections. The batch and the burst are smaller or larger than what a waiter asks for at once.
func TestStoreWaiter(t *testing.T) {
	situations(t, "ratelimit/waiter", 80, func(t *testing.T, s *situation) {
		jobs, burst, rate := s.size(50, 4000), s.size(30, 4000), s.size(500, 20_000)
		store := pooledStore{
			Store:       callMust(ratelimit.NewKeyed[string](ratelimit.KeyedConfig{Limit: ratelimit.Per(rate, time.Second), Burst: burst})),
			connections: make(chan struct{}, pick(s, 10, 20, 80, 160, 640)),
			tokens:      new(atomic.Int64),
			roundTrip:   s.span(time.Millisecond, 100*time.Millisecond),
			failOpen:    s.chance(0.3),
			hangs:       s.chance(0.2),
		}
		maxWait := mostly(s, 0, 500*time.Millisecond, 5*time.Second)
		s.say("%d jobs; %d a second with a burst of %d; maxWait %v", jobs, rate, burst, maxWait)
		s.say("%d connections; round trip %v; fails open: %v; hangs: %v", cap(store.connections), store.roundTrip, store.failOpen, store.hangs)

		w := ratelimit.NewWaiter(store, "provider", maxWait)
		began := time.Now()
		var batch sync.WaitGroup
		for range jobs {
			batch.Go(func() {
				if w.Wait(context.Background()) != nil {
					s.cost("failed", 1)
				}
			})
			time.Sleep(10 * time.Microsecond)
		}
		batch.Wait()
		took := ms(time.Since(began))
		if !store.hangs { // a batch must not seem faster because its jobs fail, or pass without a token
			took *= float64(jobs) / float64(store.tokens.Load())
		}
		s.cost("batch_ms", took)
	})
}

// A pooledStore fails, or fails open, if a call gets no connection within a second.
type pooledStore struct {
	ratelimit.Store
	connections     chan struct{}
	tokens          *atomic.Int64 // that the store has given
	roundTrip       time.Duration
	failOpen, hangs bool
}

func (p pooledStore) Take(ctx context.Context, key string, n int) (ratelimit.Decision, error) {
	if p.hangs {
		p.connections = nil
	}
	select {
	case p.connections <- struct{}{}:
	case <-time.After(time.Second):
		if p.failOpen {
			return ratelimit.Decision{Allowed: true}, nil
		}
		return ratelimit.Decision{}, os.ErrDeadlineExceeded
	}
	defer func() { <-p.connections }()
	time.Sleep(p.roundTrip / 2)
	defer time.Sleep(p.roundTrip / 2)
	d, err := p.Store.Take(ctx, key, n)
	if d.Allowed {
		p.tokens.Add(1)
	}
	return d, err
}
