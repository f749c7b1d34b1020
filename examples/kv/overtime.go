package main

import (
	"context"
	"sync/atomic"
	"time"
)

// An overtime lets a command that works in steps outlast the timeout. Only one command of a server has
// it at a time, because the server does not notice that a client has given up. Its repeated commands
// would otherwise pile up.
type overtime struct {
	parent  context.Context
	reading context.Context // see server
	timeout time.Duration
	taken   atomic.Bool
}

// take returns the contexts for the steps of a command, each with a new timeout. They are all ctx, the
// context of the command, if another one has the overtime. They also are during a shutdown, so that
// the client gets its replies. The command must call done at its end. o may be nil.
func (o *overtime) take(ctx context.Context) (nextStep func() context.Context, done func()) {
	if o == nil || o.taken.Swap(true) {
		return func() context.Context { return ctx }, func() {}
	}
	steps := commandDeadline{parent: o.parent, timeout: o.timeout}
	nextStep = func() context.Context {
		if o.reading.Err() != nil {
			return ctx
		}
		return steps.next()
	}
	done = func() {
		steps.stop()
		o.taken.Store(false)
	}
	return nextStep, done
}
