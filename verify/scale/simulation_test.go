package scale

import (
	"container/heap"
	"math"
	"math/rand/v2"
	"time"
)

// An event is something that happens at a time.
type event struct {
	at float64
	do func()
}

// An eventHeap implements heap.Interface.
type eventHeap []*event

func (h eventHeap) Len() int           { return len(h) }
func (h eventHeap) Less(i, j int) bool { return h[i].at < h[j].at }
func (h eventHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *eventHeap) Push(e any)        { *h = append(*h, e.(*event)) }

func (h *eventHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

// A simulation runs events in the order of their times, on one goroutine. The zero value has a clock of
// its own, which is several times faster than that of a synctest bubble.
type simulation struct {
	now    float64 // in seconds
	events eventHeap

	// These are set only in a bubble.
	start    time.Time
	returned chan func() // gets what follows each call of inBackground
	blocked  int         // such calls that have not returned
}

// newBubbleSimulation returns a simulation that moves the clock of the current synctest bubble.
func newBubbleSimulation() *simulation {
	return &simulation{start: time.Now(), returned: make(chan func())}
}

// clock returns the time of the simulation, for lb.Config.Now.
func (s *simulation) clock() time.Time { return time.Unix(0, 0).Add(seconds(s.now)) }

// elapsed returns the seconds on the clock of the bubble. Any goroutine may call it.
func (s *simulation) elapsed() float64 { return time.Since(s.start).Seconds() }

func (s *simulation) after(delay float64, do func()) { heap.Push(&s.events, &event{s.now + delay, do}) }

// inBackground runs a call that blocks, and passes its success to done as an event. It needs a bubble.
func (s *simulation) inBackground(call func() error, done func(good bool)) {
	s.blocked++
	go func() {
		err := call()
		s.returned <- func() { done(err == nil) }
	}()
}

// run returns when no event and no call is left.
func (s *simulation) run() {
	for len(s.events) > 0 || s.blocked > 0 {
		if s.returned != nil && !s.waitForEvent() {
			continue
		}
		e := heap.Pop(&s.events).(*event)
		s.now = e.at
		e.do()
	}
}

// waitForEvent sleeps until the next event is due. If a call returns first, it handles that and returns false.
func (s *simulation) waitForEvent() bool {
	var due <-chan time.Time
	if len(s.events) > 0 {
		wait := seconds(s.events[0].at) - time.Since(s.start)
		if s.blocked == 0 {
			time.Sleep(wait)
			return true
		}
		due = time.After(wait)
	}
	select {
	case <-due:
		return true
	case do := <-s.returned:
		s.blocked--
		s.now = s.elapsed()
		do()
		return false
	}
}

// A callFunc begins a call, and runs done when the call has ended.
type callFunc func(done func(good bool))

// offer runs the load of a cell through all phases, and adds the calls to r.
func (s *simulation) offer(c cell, seed uint64, r *result, call callFunc) {
	random := rand.New(rand.NewPCG(seed, 1))
	if c.load == openLoad {
		s.startOpenLoad(c, random, r, call)
	} else {
		s.startWorkers(c, random, r, call)
	}
	s.run()
}

func (s *simulation) startOpenLoad(c cell, random *rand.Rand, r *result, call callFunc) {
	var arrive func()
	arrive = func() {
		if p, _ := c.phaseAt(s.now); p != finished {
			r[p].offered++
			s.after(random.ExpFloat64()/c.rate, arrive)
			s.countCall(&r[p], call, func() {})
		}
	}
	arrive()
}

// startWorkers starts enough workers for the rate of the cell. They are idle for half of the time or more.
func (s *simulation) startWorkers(c cell, random *rand.Rand, r *result, call callFunc) {
	for p, length := range c.lengths() {
		r[p].offered += c.rate * length
	}
	count := max(4, math.Ceil(2*c.inFlight()))
	cycle := count / c.rate
	var work func()
	pause := func() { s.after((cycle-c.call)*(0.5+random.Float64()), work) }
	work = func() {
		if p, _ := c.phaseAt(s.now); p != finished {
			s.countCall(&r[p], call, pause)
		}
	}
	for range int(count) {
		s.after(random.Float64()*cycle, work)
	}
}

// countCall makes a call, adds it to the tally if it succeeds, and then runs next.
func (s *simulation) countCall(t *tally, call callFunc, next func()) {
	start := s.now
	call(func(good bool) {
		if good {
			t.good++
			t.goodTime += s.now - start
		}
		next()
	})
}
