package openloop

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"
)

// Work returns a call that takes from half to one and a half of mean, and stops when its caller gives up.
func Work(seed uint64, mean time.Duration) Call {
	draw := newDraw(seed, 2)
	return func(ctx context.Context) error {
		timer := time.NewTimer(mean/2 + time.Duration(draw(int64(mean))))
		defer timer.Stop()
		select {
		case <-timer.C:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Pool returns a service with a fixed number of workers, for which calls wait in order.
func Pool(workers int, work Call) Call {
	busy := make(chan struct{}, workers)
	return func(ctx context.Context) error {
		select {
		case busy <- struct{}{}:
			defer func() { <-busy }()
			return work(ctx)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Spread sends each call to one of the nodes, at random.
func Spread(seed uint64, nodes []Call) Call {
	draw := newDraw(seed, 3)
	return func(ctx context.Context) error { return nodes[draw(int64(len(nodes)))](ctx) }
}

// HideDeadline gives next a context without a deadline, which is canceled when the caller gives up.
// That is what an HTTP handler sees.
func HideDeadline(next Call) Call {
	return func(caller context.Context) error {
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		stop := context.AfterFunc(caller, cancel)
		defer stop()
		return next(ctx)
	}
}

// newDraw returns a source of numbers below n that is safe for concurrent use.
func newDraw(seed, stream uint64) func(n int64) int64 {
	var mu sync.Mutex
	random := rand.New(rand.NewPCG(seed, stream))
	return func(n int64) int64 {
		mu.Lock()
		defer mu.Unlock()
		return random.Int64N(n)
	}
}
