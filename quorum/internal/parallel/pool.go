package parallel

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/parley-go/parley/internal/wait"
)

const (
	maxIdleGoroutines = 128                    // with about 2 MiB of stacks
	trimInterval      = 100 * time.Millisecond // a goroutine ends after it was idle for a whole one
)

// A Pool runs the calls of a Transport or a Storage on goroutines that it uses again, because a
// new goroutine needs about as long to grow its stack as for the call. It is safe for concurrent use.
//
// The goroutine that became idle last gets the next call, because its stack is the most likely to be
// in the processor's cache. Idle goroutines have no timers of their own, which would cost each call.
type Pool struct {
	order   Order
	ctx     context.Context // ends the idle goroutines
	running *sync.WaitGroup
	maxIdle int

	mu       sync.Mutex
	idle     []chan<- func() // one for each idle goroutine, the longest idle first; guarded by mu
	unused   int             // so many of them were idle since the last trim; guarded by mu
	trimming bool            // a goroutine calls trim; guarded by mu
}

// NewPool returns a pool that adds its goroutines to running. At most maxIdle of them wait for
// further calls, and none after ctx has ended.
func NewPool(ctx context.Context, running *sync.WaitGroup, maxIdle int, order Order) *Pool {
	return &Pool{order: order, ctx: ctx, running: running, maxIdle: min(maxIdle, maxIdleGoroutines)}
}

// Start runs f on another goroutine, and does not wait for one to become free.
func (p *Pool) Start(f func()) {
	if calls := p.takeIdle(); calls != nil {
		calls <- f
		return
	}
	p.running.Go(func() { p.work(f) })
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

// work calls f, and then further functions until the goroutine has to end.
func (p *Pool) work(f func()) {
	wait.GrowStack()
	calls := make(chan func(), 1)
	for f != nil {
		f()
		if !p.addIdle(calls) {
			return
		}
		f = <-calls
	}
}

// takeIdle returns the channel of an idle goroutine, or nil if there is none.
func (p *Pool) takeIdle() chan<- func() {
	p.mu.Lock()
	defer p.mu.Unlock()
	last := len(p.idle) - 1
	if last < 0 {
		return nil
	}
	calls := p.idle[last]
	p.idle = p.idle[:last]
	p.unused = min(p.unused, last)
	return calls
}

// addIdle reports whether a goroutine may wait. If so, its channel will get a call or be closed.
func (p *Pool) addIdle(calls chan<- func()) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.idle) >= p.maxIdle {
		return false
	}
	p.idle = append(p.idle, calls)
	if !p.trimming {
		p.trimming = true
		p.unused = len(p.idle)
		p.running.Go(p.trimWhileIdle)
	}
	return true
}

// trimWhileIdle runs at least as long as a goroutine is idle.
func (p *Pool) trimWhileIdle() {
	for more := true; more; more = p.trim() {
		_ = wait.Sleep(p.ctx, trimInterval) // trim notices that ctx has ended
	}
}

// trim ends the unused goroutines, or all idle ones if ctx has ended. It reports whether any are left.
func (p *Pool) trim() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ctx.Err() != nil {
		p.unused = len(p.idle)
	}
	for _, calls := range p.idle[:p.unused] {
		close(calls)
	}
	p.idle = slices.Delete(p.idle, 0, p.unused)
	p.unused = len(p.idle)
	p.trimming = len(p.idle) > 0
	return p.trimming
}
