package quorum

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

const (
	maxIdleGoroutines = 128 // with about 2 MiB of stacks
	maxIdleTime       = 100 * time.Millisecond
)

// A pool runs the calls of a Transport or a Storage on goroutines that it uses again, because a
// new goroutine needs about as long to grow its stack as for the call. It is safe for concurrent use.
type pool struct {
	ctx     context.Context // ends the idle goroutines
	running *sync.WaitGroup
	calls   chan func() // idle goroutines receive from it
	maxIdle int
	idle    atomic.Int32
}

// start runs f on another goroutine, and does not wait for one to become free.
func (p *pool) start(f func()) {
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

// next waits for a call. It returns nil if the goroutine has to end.
func (p *pool) next(timer *time.Timer) func() {
	defer p.idle.Add(-1)
	if int(p.idle.Add(1)) > p.maxIdle {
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

// growStack grows the stack in one step. Otherwise it grows several times, and the runtime adjusts
// all its frames each time.
//
//go:noinline
func growStack() {
	var frame [9 << 10]byte
	runtime.KeepAlive(&frame)
}
