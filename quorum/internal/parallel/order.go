package parallel

import (
	"runtime"
	"time"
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
// fewer turns to wait.
func (o Order) Yield(turns int) {
	o.wait(turns)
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
