package stack

import (
	"fmt"
	"testing"
	"time"
)

// A situation is some trouble. Its function returns the calls during the trouble and soon after it.
type situation struct {
	name string
	run  func(t *testing.T, tr trial) (during, after *tally)
}

// An extent says how many servers have a fault.
type extent string

const (
	one  extent = "one"
	most extent = "most"
	all  extent = "all"
)

func (e extent) of(servers int) int {
	return map[extent]int{one: 1, most: (2*servers + 2) / 3, all: servers}[e]
}

// busyFarm has calls of 100 ms, and a capacity of 200 to 400 calls a second.
func busyFarm(t *testing.T, servers int, p protection) *farm {
	workers := 10
	if servers > 3 {
		workers = 4
	}
	return newFarm(t, servers, workers, 100*time.Millisecond, p)
}

// roomyFarm has calls of 25 ms, and is never overloaded.
func roomyFarm(t *testing.T, servers int) *farm {
	return newFarm(t, servers, 1000, 25*time.Millisecond, unguarded)
}

// overload raises the load from 70% of the capacity to the given percentage.
func overload(p protection, percent float64) situation {
	return situation{fmt.Sprint("overload/", p, "/", percent), func(t *testing.T, tr trial) (during, after *tally) {
		f := busyFarm(t, tr.servers, p)
		l := tr.newLoad(f)
		l.offer(0.7*f.capacity, 3*time.Second)
		during = l.offer(percent/100*f.capacity, 20*time.Second)
		return during, l.settle(0.7 * f.capacity)
	}}
}

// shortCalls is an overload of guarded servers whose calls take 5 ms.
func shortCalls(percent float64) situation {
	return situation{fmt.Sprint("shortCalls/", percent), func(t *testing.T, tr trial) (during, after *tally) {
		f := newFarm(t, tr.servers, 3, 5*time.Millisecond, bulkhead)
		l := tr.newLoad(f)
		defer l.finish()
		l.offer(0.7*f.capacity, time.Second/2)
		during = l.offer(percent/100*f.capacity, 3*time.Second)
		l.offer(0.7*f.capacity, tr.recovery)
		return during, l.offer(0.7*f.capacity, 2*time.Second)
	}}
}

// duringFault offers calls while some servers have a fault.
func (l *load) duringFault(f *farm, e extent, what fault, perSecond float64, length time.Duration) *tally {
	f.inject(e.of(len(f.backends)), what)
	defer f.inject(len(f.backends), healthy)
	return l.offer(perSecond, length)
}

// faulty has 100 calls a second, and servers with room to spare.
func faulty(e extent, what fault) situation {
	return situation{fmt.Sprint("fault/", e, "/", what), func(t *testing.T, tr trial) (during, after *tally) {
		f := roomyFarm(t, tr.servers)
		l := tr.newLoad(f)
		l.offer(100, 5*time.Second)
		during = l.duringFault(f, e, what, 100, 25*time.Second)
		return during, l.settle(100)
	}}
}

// quiet has at most one call a second in each process, and a fault that lasts for five minutes.
func quiet(e extent, what fault) situation {
	return situation{fmt.Sprint("quiet/", e, "/", what), func(t *testing.T, tr trial) (during, after *tally) {
		f := roomyFarm(t, tr.servers)
		l := tr.newLoad(f)
		defer l.finish()
		rate := float64(min(tr.clients, 15))
		l.offer(rate, 30*time.Second)
		during = l.duringFault(f, e, what, rate, 5*time.Minute)
		l.offer(rate, l.recovery)
		return during, l.offer(rate, 30*time.Second) // 10 s would have too few calls
	}}
}

// busyOutage has servers that refuse connections while the load is 80% of the capacity.
func busyOutage(p protection, e extent) situation {
	return situation{fmt.Sprint("busyOutage/", p, "/", e), func(t *testing.T, tr trial) (during, after *tally) {
		f := busyFarm(t, tr.servers, p)
		l := tr.newLoad(f)
		l.offer(0.8*f.capacity, 3*time.Second)
		during = l.duringFault(f, e, refusing, 0.8*f.capacity, 25*time.Second)
		return during, l.settle(0.8 * f.capacity)
	}}
}

// relapse has twice the capacity right after a total outage.
var relapse = situation{"relapse", func(t *testing.T, tr trial) (during, after *tally) {
	f := busyFarm(t, tr.servers, noQueue)
	l := tr.newLoad(f)
	l.duringFault(f, all, refusing, 0.5*f.capacity, 8*time.Second)
	during = l.offer(2*f.capacity, 20*time.Second)
	return during, l.settle(0.7 * f.capacity)
}}

// batches has 100 calls at once every 10 s, and none between them. Three servers take 60.
var batches = situation{"batches", func(t *testing.T, tr trial) (during, after *tally) {
	l := tr.newLoad(busyFarm(t, tr.servers, bulkhead))
	during = new(tally)
	for range 10 {
		for range 100 {
			l.beginAny(during)
			time.Sleep(100 * time.Microsecond)
		}
		time.Sleep(10 * time.Second)
	}
	return during, l.settle(10)
}}

// quickFailures has new clients, calls of 300 ms, and servers that are all flaky to the end.
var quickFailures = situation{"quickFailures", func(t *testing.T, tr trial) (during, after *tally) {
	f := newFarm(t, tr.servers, 1000, 300*time.Millisecond, unguarded)
	f.inject(tr.servers, flaky)
	l := tr.newLoad(f)
	during = l.offer(500, 5*time.Second)
	return during, l.settle(500)
}}

// stall stops servers with a backlog for 5 s, while the load is half of their capacity.
var stall = situation{"stall", func(t *testing.T, tr trial) (during, after *tally) {
	f := newFarm(t, tr.servers, max(2, 12/tr.servers), 100*time.Millisecond, backlog)
	l := tr.newLoad(f)
	l.offer(0.5*f.capacity, 5*time.Second)
	f.stall(5 * time.Second)
	during = l.offer(0.5*f.capacity, time.Minute)
	return during, l.settle(0.5 * f.capacity)
}}

// badBursts has a tenant that sends 100 bad requests at once every 10 s. Only the other calls count.
var badBursts = situation{"badBursts", func(t *testing.T, tr trial) (during, after *tally) {
	l := tr.newLoad(roomyFarm(t, tr.servers))
	l.offer(100, 5*time.Second)
	for burst := range 3 {
		for i := range 100 {
			l.running.Go(func() {
				time.Sleep(time.Duration(burst)*10*time.Second + time.Duration(i)*200*time.Microsecond)
				_ = l.callers[0](badRead)
			})
		}
	}
	during = l.offer(100, 30*time.Second)
	return during, l.settle(100)
}}
