package parallel

import (
	"context"
	"runtime"
	"time"

	"github.com/parley-go/parley/internal/wait"
)

// An Order says in which order goroutines run that become ready at the same time.
type Order int

const (
	// AnyOrder leaves the order to the scheduler of Go, and costs nothing.
	AnyOrder Order = iota
	// FixedOrder gives each goroutine its own nanosecond, so that a seed repeats. It needs virtual time.
	FixedOrder
)

// wait returns when the goroutines with fewer turns have run.
func (o Order) wait(turns int) {
	if o == FixedOrder {
		time.Sleep(time.Duration(turns))
	}
}

// Yield lets the goroutines run that are ready. In a fixed order, it also waits for those that have
// fewer turns to wait. That wait ends with ctx, so that a node closes at the same time in every run,
// whether or not a goroutine has got this far.
func (o Order) Yield(ctx context.Context, turns int) {
	if o == FixedOrder {
		_ = wait.Sleep(ctx, time.Duration(turns)) // the caller notices that ctx has ended
	}
	runtime.Gosched()
}

// InSequence calls f with 0 to n-1, where each call starts or wakes a goroutine. In a fixed order,
// that goroutine runs before the next call, and each call takes one turn.
func (o Order) InSequence(n int, f func(i int)) {
	for i := range n {
		f(i)
		o.wait(1)
	}
}
