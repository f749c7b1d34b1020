package parallel

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

const (
	maxIdleGoroutines = 128 // with about 2 MiB of stacks
	maxIdleTime       = 100 * time.Millisecond
)

// A Pool runs the calls of a Transport or a Storage on goroutines that it uses again, because a
// new goroutine needs about as long to grow its stack as for the call. It is safe for concurrent use.
type Pool struct {
	order   Order
	ctx     context.Context // ends the idle goroutines
	running *sync.WaitGroup
	calls   chan func() // idle goroutines receive from it
	maxIdle int
	idle    atomic.Int32
}

// NewPool returns a pool that adds its goroutines to running. At most maxIdle of them wait for
// further calls, and none after ctx has ended.
func NewPool(ctx context.Context, running *sync.WaitGroup, maxIdle int, order Order) *Pool {
	return &Pool{order: order, ctx: ctx, running: running, calls: make(chan func()), maxIdle: min(maxIdle, maxIdleGoroutines)}
}

// Start runs f on another goroutine, and does not wait for one to become free.
func (p *Pool) Start(f func()) {
	select {
	case p.calls <- f:
	default:
		p.running.Go(func() {
			growStack()
			for timer := time.NewTimer(maxIdleTime); f != nil; f = p.next(timer) {
				f()
			}
		})
	}
}

// Run calls f with 0 to n-1, each on another goroutine, and waits for all calls.
func (p *Pool) Run(n int, f func(i int)) {
	var calls sync.WaitGroup
	calls.Add(n)
	for i := range n {
		p.Start(func() {
			defer calls.Done()
			p.order.wait(i)
			f(i)
		})
	}
	calls.Wait()
}

// next waits for a call. It returns nil if the goroutine has to end.
func (p *Pool) next(timer *time.Timer) func() {
	defer p.idle.Add(-1)
	idle := p.idle.Add(1)
	if int(idle) > p.maxIdle {
		return nil
	}
	timer.Reset(maxIdleTime)
	select {
	case f := <-p.calls:
		return f
	case <-timer.C:
	case <-p.ctx.Done():
	}
	return nil
}
